package projects

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// nameClaims passes names from one project to another, with regard to what is stored under them.
type nameClaims struct {
	opts    Options
	edges   *components.Edges
	clients *clientSet
}

// reclaimNames frees the names that other projects no longer need, before a project acquires those in declared.
// Projects that share a stack need distinct names, so a registry records which project owns each name, even while it is
// not running. A name is freed if that project's directory is gone, or if the user has chosen it explicitly for the new
// one.
//
// The result says, by renameKey, why a declared name is not free, and what to do.
func (n *nameClaims) reclaimNames(ctx context.Context, request wire.LocalJoin, declared []nameEntry) map[string]string {
	for _, entry := range n.clients.registeredNames() {
		if statedir.IsGone(entry.ProjectDir) && !n.clients.isRunning(entry.ProjectDir) &&
			n.describeStoredState(ctx, entry, request.Environ) == "" {
			n.clients.deleteUnusedNames([]nameEntry{entry})
		}
	}
	conflictReasons := map[string]string{}
	if request.ExactNames {
		for _, wanted := range declared {
			conflictReasons[renameKey(wanted.Kind, wanted.DeclaredName)] = n.reclaimName(ctx, wanted, request.Environ)
		}
	}
	return conflictReasons
}

// reclaimName frees the name that wanted declares. It returns "" on success, and otherwise the message for the user.
func (n *nameClaims) reclaimName(ctx context.Context, wanted nameEntry, environ []string) (conflictReason string) {
	conflicts, runningEntry := n.clients.conflictingNames(ctx, wanted)
	if runningEntry != nil {
		remedy := "`slimfaas down` in that directory"
		if statedir.IsGone(runningEntry.ProjectDir) {
			remedy = statedir.DownCommand(runningEntry.ProjectDir)
		}
		return fmt.Sprintf("%s is running as %s. To free the name, run %s",
			runningEntry.ProjectDir, runningEntry.Name, remedy)
	}
	for _, entry := range conflicts {
		if entry.Name == wanted.DeclaredName && entry.ProjectDir == wanted.ProjectDir {
			continue // what is stored under that name belongs to this project
		}
		if reason := n.describeStoredState(ctx, entry, environ); reason != "" {
			return reason
		}
	}
	for _, entry := range conflicts {
		if entry.Name != wanted.DeclaredName { // the project's substitute name
			n.endSubscriptions(ctx, entry, environ)
		}
	}
	n.clients.deleteUnusedNames(conflicts)
	return ""
}

// describeStoredState tells the user what is stored under a name, and how to discard it. Calls and runs must reach the
// project for which they were accepted, so the result is empty only if there certainly is nothing.
func (n *nameClaims) describeStoredState(ctx context.Context, entry nameEntry, environ []string) string {
	if entry.Kind == processKind {
		return ""
	}
	if entry.Kind == functionKind && n.opts.StateDir.IsPaused(entry.Name) {
		return fmt.Sprintf("%s is paused. To free the name, run %s",
			describeFunction(entry.Name, entry.ProjectDir), n.suggesterForRival(entry.Name).Command("resume", entry.Name))
	}
	stored, findRemedy := "calls", n.remedyForStoredCalls
	if entry.Kind == jobKind {
		stored = "runs or schedules"
		findRemedy = n.remedyForStoredRuns
	}
	var remedy string
	err := n.edges.WithOperatorClient(ctx, environ, func(edge *cli.Edge) (err error) {
		remedy, err = findRemedy(ctx, edge, entry.Name)
		return err
	})
	switch {
	case err != nil:
		return fmt.Sprintf("%s used the name %s, and its stored %s could not be listed (%v). "+
			"If operators need an API key, set SLIMFAAS_API_KEY", entry.ProjectDir, entry.Name, stored, err)
	case remedy != "":
		return fmt.Sprintf("%s for %s are stored under the name %s. To discard them and free the name, %s",
			stored, entry.ProjectDir, entry.Name, remedy)
	}
	return ""
}

// remedyForStoredCalls says how to delete the pending async calls and the dead letters of a function name. The result
// is empty if there are none.
func (n *nameClaims) remedyForStoredCalls(ctx context.Context, edge *cli.Edge, name string) (string, error) {
	suggest := n.suggesterForRival(name)
	var commands []string
	for _, store := range []struct{ path, command string }{
		{"/async-calls?limit=1&function=" + name, suggest.Command("calls", name, "--cancel")},
		{"/dead-letters/" + name + "?limit=1", suggest.Command("dead-letters purge", name, "--all")},
	} {
		var calls []json.RawMessage
		if err := edge.DoJSON(ctx, http.MethodGet, store.path, nil, &calls); err != nil {
			return "", err
		}
		if len(calls) > 0 {
			commands = append(commands, store.command)
		}
	}
	if len(commands) == 0 {
		return "", nil
	}
	return "run " + strings.Join(commands, " and "), nil
}

// suggesterForRival is suggester for a project that declares name too, but is not registered yet.
func (n *nameClaims) suggesterForRival(name string) wire.Suggester {
	suggest := n.suggester()
	if n.isShared() {
		suggest.AmbiguousNames = append(suggest.AmbiguousNames, name)
	}
	return suggest
}

// conflictingNames returns the registry entries that keep a function, job or process from having the name that
// wanted declares: the entry of another project that owns the name, and a substitute name (such as "api-2")
// that it was assigned earlier. runningEntry is a conflicting entry whose project is running, if
// any. If that project is shutting down, conflictingNames waits for it.
func (c *clientSet) conflictingNames(
	ctx context.Context, wanted nameEntry,
) (conflicts []nameEntry, runningEntry *nameEntry) {
	for {
		conflicts = nil
		runningEntry = nil
		ownerIsStopping := false
		c.mu.Lock()
		for _, entry := range c.names.entries {
			hasName := entry.Name == wanted.DeclaredName
			isOwn := entry.ProjectDir == wanted.ProjectDir && entry.DeclaredName == wanted.DeclaredName
			if entry.Kind != wanted.Kind || hasName == isOwn {
				continue // the entry is unrelated, or already is what the project wants
			}
			conflicts = append(conflicts, entry)
			if session := c.sessionByName[entry]; session != nil {
				runningEntry = &entry
				ownerIsStopping = session.isLeaving
			}
		}
		c.mu.Unlock()
		if !ownerIsStopping || !notify.Sleep(ctx, pollInterval) {
			return conflicts, runningEntry
		}
	}
}

// deleteUnusedNames removes entries from the registry, except those that have come into use since they were looked
// up.
func (c *clientSet) deleteUnusedNames(entries []nameEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.names.entries = slices.DeleteFunc(c.names.entries, func(entry nameEntry) bool {
		return slices.Contains(entries, entry) && c.sessionByName[entry] == nil
	})
}

// renameKey returns the key of a declared name in wire.LocalJoined.Renamed.
func renameKey(kind, name string) string {
	if kind == functionKind {
		return name
	}
	return kind + "/" + name
}

// explainRenames returns, by renameKey, a message for each declared name that was not granted: why, and what to do.
// assignedNames is the result of acquireNames, and conflictReasons that of reclaimNames.
func (c *clientSet) explainRenames(
	assignedNames map[string]map[string]string, conflictReasons map[string]string, upArgs []string,
) map[string]string {
	entries := c.registeredNames()
	reasons := map[string]string{}
	for kind, names := range assignedNames {
		for declared, assigned := range names {
			key := renameKey(kind, declared)
			remedy := "run " + statedir.UpCommand(declared, upArgs)
			if kind != functionKind {
				remedy = "declare it in a manifest, which `slimfaas init` writes, and start the project again"
			}
			owner := slices.IndexFunc(entries, func(e nameEntry) bool { return e.Kind == kind && e.Name == declared })
			switch {
			case declared == assigned:
			case conflictReasons[key] != "":
				reasons[key] = conflictReasons[key]
			case owner >= 0:
				reasons[key] = fmt.Sprintf("the name belongs to %s. To take it over while that directory is not running, %s",
					entries[owner].ProjectDir, remedy)
			default:
				reasons[key] = "another directory had the name first. To take it, " + remedy
			}
		}
	}
	return reasons
}
