package supervisor

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// claimNames frees the names that the user chose for the joining functions, where other folders used them earlier.
// For each name that cannot be freed, it returns the reason and the remedy.
func (r *run) claimNames(ctx context.Context, join wire.LocalJoin, functions []manifest.Function) map[string]string {
	obstacles := map[string]string{}
	for _, f := range functions {
		obstacles[f.Name] = r.claimName(ctx, join, f.Name)
	}
	return obstacles
}

func (r *run) claimName(ctx context.Context, join wire.LocalJoin, name string) (obstacle string) {
	rivals, running := r.guests.rivals(ctx, join.Folder, name)
	if running != nil {
		return fmt.Sprintf("%s is running as %s. To free the name, run `slimfaas down` in that folder", running.Folder, running.Name)
	}
	for _, o := range rivals {
		if o.Name == name && o.Folder == join.Folder {
			continue // the calls under that name are this folder's own
		}
		// A stored call must reach the application for which it was accepted, so the name stays when in doubt.
		commands, err := r.commandsToDiscardCalls(ctx, o.Name, join.Environ)
		if err != nil {
			return fmt.Sprintf("%s used the name %s, and its stored calls could not be listed (%v). "+
				"If operators need an API key, set SLIMFAAS_API_KEY", o.Folder, o.Name, err)
		}
		if commands != "" {
			return fmt.Sprintf("calls for %s are stored under the name %s. To discard them and free the name, run %s",
				o.Folder, o.Name, commands)
		}
	}
	r.guests.forget(rivals)
	return ""
}

// commandsToDiscardCalls returns the commands that delete the pending calls and dead letters of a function name.
// The result is empty if there are none.
func (r *run) commandsToDiscardCalls(ctx context.Context, name string, environ []string) (string, error) {
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case <-r.ready:
	}
	edge, err := r.operator(environ)
	if err != nil {
		return "", err
	}
	defer edge.Close()
	var commands []string
	for _, store := range []struct{ path, command string }{
		{"/async-calls?limit=1&function=" + name, "`slimfaas calls " + name + " --cancel`"},
		{"/dead-letters/" + name + "?limit=1", "`slimfaas dead-letters purge " + name + " --all`"},
	} {
		var calls []json.RawMessage
		if err := edge.Ask(ctx, http.MethodGet, store.path, nil, &calls); err != nil {
			return "", err
		}
		if len(calls) > 0 {
			commands = append(commands, store.command)
		}
	}
	return strings.Join(commands, " and "), nil
}

// rivals returns the entries that keep a folder's function from having the name that it is written with: another
// owner of that name, and a numbered name that the function got earlier. running is one of them that is in use.
// rivals waits for those that are shutting down.
func (g *guests) rivals(ctx context.Context, folder, name string) (all []owner, running *owner) {
	for {
		all, running = nil, nil
		leaving := false
		g.mu.Lock()
		for _, o := range g.names.owners {
			if functionNamed(name)(o) == functionWrittenAs(folder, name)(o) {
				continue // unrelated, or the function has its name already
			}
			all = append(all, o)
			if stay := g.held[o]; stay != nil {
				running, leaving = &o, stay.leaving
			}
		}
		g.mu.Unlock()
		if !leaving || !notify.Pause(ctx, lookAgain) {
			return all, running
		}
	}
}

// forget removes entries from the register, except those that have come into use since they were looked up.
func (g *guests) forget(owners []owner) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.names.owners = slices.DeleteFunc(g.names.owners, func(o owner) bool {
		return slices.Contains(owners, o) && g.held[o] == nil
	})
}

// explainRenames returns, for each function that did not get the name it is written with, the reason and the remedy.
func (g *guests) explainRenames(names, obstacles map[string]string) map[string]string {
	g.mu.Lock()
	defer g.mu.Unlock()
	reasons := map[string]string{}
	for written, given := range names {
		other := slices.IndexFunc(g.names.owners, functionNamed(written))
		switch {
		case written == given:
		case obstacles[written] != "":
			reasons[written] = obstacles[written]
		case other >= 0:
			reasons[written] = fmt.Sprintf("the name belongs to %s. To take it over while that folder is not running, "+
				"run `slimfaas up --name %s`", g.names.owners[other].Folder, written)
		default:
			reasons[written] = fmt.Sprintf("another folder had the name first. To take it, run `slimfaas up --name %s`", written)
		}
	}
	return reasons
}
