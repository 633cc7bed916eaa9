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

// claimNames frees the function names that a joining project asked for explicitly, if other projects used
// them earlier. For each name that cannot be freed, it returns the reason and the remedy.
func (s *stack) claimNames(ctx context.Context, join wire.LocalJoin, functions []manifest.Function) map[string]string {
	obstacles := map[string]string{}
	for _, f := range functions {
		obstacles[f.Name] = s.claimName(ctx, join, f.Name)
	}
	return obstacles
}

func (s *stack) claimName(ctx context.Context, join wire.LocalJoin, name string) (obstacle string) {
	conflicts, running := s.clients.conflictingNames(ctx, join.Folder, name)
	if running != nil {
		return fmt.Sprintf("%s is running as %s. To free the name, run `slimfaas down` in that folder",
			running.ProjectDir, running.Name)
	}
	for _, o := range conflicts {
		if o.Name == name && o.ProjectDir == join.Folder {
			continue // the calls under that name belong to this project
		}
		// A stored call must reach the application for which it was accepted, so the name stays when in doubt.
		commands, err := s.commandsToDiscardCalls(ctx, o.Name, join.Environ)
		if err != nil {
			return fmt.Sprintf("%s used the name %s, and its stored calls could not be listed (%v). "+
				"If operators need an API key, set SLIMFAAS_API_KEY", o.ProjectDir, o.Name, err)
		}
		if commands != "" {
			return fmt.Sprintf("calls for %s are stored under the name %s. To discard them and free the name, run %s",
				o.ProjectDir, o.Name, commands)
		}
	}
	s.clients.forgetNames(conflicts)
	return ""
}

// commandsToDiscardCalls returns the commands that delete the pending calls and dead letters of a function name.
// The result is empty if there are none.
func (s *stack) commandsToDiscardCalls(ctx context.Context, name string, environ []string) (string, error) {
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case <-s.ready:
	}
	edge, err := s.operatorClient(environ)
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
		if err := edge.DoJSON(ctx, http.MethodGet, store.path, nil, &calls); err != nil {
			return "", err
		}
		if len(calls) > 0 {
			commands = append(commands, store.command)
		}
	}
	return strings.Join(commands, " and "), nil
}

// conflictingNames returns the registry entries that keep a project's function from having its declared name:
// another owner of that name, and a numbered name that the function got earlier. running is one of them that
// is in use, if any. It waits for those that are shutting down.
func (c *clientSet) conflictingNames(ctx context.Context, folder, name string) (all []nameEntry, running *nameEntry) {
	for {
		all, running = nil, nil
		leaving := false
		c.mu.Lock()
		for _, o := range c.names.entries {
			if functionNamed(name)(o) == functionDeclaredAs(folder, name)(o) {
				continue // unrelated, or the function has its name already
			}
			all = append(all, o)
			if session := c.inUse[o]; session != nil {
				running, leaving = &o, session.leaving
			}
		}
		c.mu.Unlock()
		if !leaving || !notify.Pause(ctx, pollInterval) {
			return all, running
		}
	}
}

// forgetNames removes entries from the registry, except those that have come into use since they were looked
// up.
func (c *clientSet) forgetNames(owners []nameEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.names.entries = slices.DeleteFunc(c.names.entries, func(o nameEntry) bool {
		return slices.Contains(owners, o) && c.inUse[o] == nil
	})
}

// explainRenames returns the reason and the remedy for each function that did not get its declared name.
func (c *clientSet) explainRenames(names, obstacles map[string]string) map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	reasons := map[string]string{}
	for declared, assigned := range names {
		other := slices.IndexFunc(c.names.entries, functionNamed(declared))
		switch {
		case declared == assigned:
		case obstacles[declared] != "":
			reasons[declared] = obstacles[declared]
		case other >= 0:
			reasons[declared] = fmt.Sprintf("the name belongs to %s. To take it over while that folder is not running, "+
				"run `slimfaas up --name %s`", c.names.entries[other].ProjectDir, declared)
		default:
			reasons[declared] = fmt.Sprintf("another folder had the name first. To take it, run `slimfaas up --name %s`",
				declared)
		}
	}
	return reasons
}
