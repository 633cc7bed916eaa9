package projects

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// adoptNames gives a project those names of request.FormerFolder that it declares. Calls, runs and logs are stored by
// name, so they come along. The result is the notes for the user.
func (n *nameClaims) adoptNames(ctx context.Context, request wire.LocalJoin, declared []nameEntry) (notes []string) {
	formerDir := request.FormerFolder
	if formerDir == "" || !statedir.IsGone(formerDir) {
		return nil
	}
	n.clients.awaitDepartures(ctx, formerDir, request.Folder)
	if n.clients.isRunning(formerDir) {
		return nil // adviseAdoption says how to stop it
	}
	var adopted []string
	for _, wanted := range declared {
		entries := n.clients.registeredNames()
		former, found := findFormerName(entries, formerDir, wanted)
		if !found {
			continue
		}
		// The project may have run under a substitute name since the move, and must not lose those calls either.
		substitute, hasSubstitute := findDeclaredName(entries, wanted.ProjectDir, wanted)
		if hasSubstitute {
			if reason := n.describeStoredState(ctx, substitute, request.Environ); reason != "" {
				notes = append(notes, fmt.Sprintf("warning: %s was not adopted. Try again when this directory no longer "+
					"needs the name %s: %s", describeName(former), substitute.Name, reason))
				continue
			}
		}
		if n.clients.transferName(former, substitute, wanted) {
			adopted = append(adopted, describeName(former))
			n.endSubscriptions(ctx, substitute, request.Environ)
		}
	}
	if len(adopted) > 0 {
		notes = slices.Insert(notes, 0,
			fmt.Sprintf("adopted from %s, with their stored calls: %s", formerDir, strings.Join(adopted, ", ")))
	}
	return notes
}

// adviseAdoption returns a note for each directory that is gone and that a project may have been moved from. Such a
// directory has names left only while it runs, or while something is stored under them. With hasNewName, the project's
// name is guessed and new, so it may have changed with that of the directory.
func (n *nameClaims) adviseAdoption(
	ctx context.Context, p *project, declared []nameEntry, hasNewName bool,
) (notes []string) {
	entries := n.clients.registeredNames()
	advisedDirs := map[string]bool{}
	for _, kind := range []string{functionKind, jobKind} {
		for _, former := range entries {
			isDeclared := slices.ContainsFunc(declared, func(wanted nameEntry) bool {
				match, _ := findFormerName(entries, former.ProjectDir, wanted)
				return match == former
			})
			mayBeOwn := isDeclared || (hasNewName && kind == functionKind)
			if former.Kind != kind || !mayBeOwn || advisedDirs[former.ProjectDir] || !statedir.IsGone(former.ProjectDir) {
				continue
			}
			advisedDirs[former.ProjectDir] = true
			steps := "Run `slimfaas down` first"
			if n.clients.isRunning(former.ProjectDir) {
				steps = "Run `slimfaas down` and " + statedir.DownCommand(former.ProjectDir) + " first"
			} else if !p.request.ExactNames { // otherwise explainRenames says how to free the name
				if stored := n.describeStoredState(ctx, former, p.request.Environ); stored != "" {
					steps += ". This note appears while " + stored
				}
			}
			notes = append(notes, fmt.Sprintf("if this directory was %s, which is gone, %s adopts "+
				"its names and stored calls. %s", former.ProjectDir, statedir.UpCommand(former.Name, p.upArgs), steps))
		}
	}
	return notes
}

// findDeclaredName returns the entry that the project in dir has for the name that wanted declares.
func findDeclaredName(entries []nameEntry, dir string, wanted nameEntry) (nameEntry, bool) {
	for _, entry := range entries {
		if entry.ProjectDir == dir && entry.Kind == wanted.Kind && entry.DeclaredName == wanted.DeclaredName {
			return entry, true
		}
	}
	return nameEntry{}, false
}

// findFormerName is like findDeclaredName, but also finds a substitute name, such as api-2, that wanted declares.
func findFormerName(entries []nameEntry, dir string, wanted nameEntry) (nameEntry, bool) {
	if entry, found := findDeclaredName(entries, dir, wanted); found {
		return entry, true
	}
	for _, entry := range entries {
		if entry.ProjectDir == dir && entry.Kind == wanted.Kind && entry.Name == wanted.DeclaredName {
			return entry, true
		}
	}
	return nameEntry{}, false
}

func describeName(entry nameEntry) string {
	if entry.Kind == functionKind {
		return entry.Name
	}
	return entry.Kind + " " + entry.Name
}

// transferName gives the name of former to wanted, and frees substitute, which may be the zero value. It does nothing,
// and returns false, if either name is in use or former has changed hands.
func (c *clientSet) transferName(former, substitute, wanted nameEntry) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.names.entries, former)
	if i < 0 || c.sessionByName[former] != nil || c.sessionByName[substitute] != nil {
		return false
	}
	wanted.Name = former.Name
	c.names.entries[i] = wanted
	c.names.entries = slices.DeleteFunc(c.names.entries, func(entry nameEntry) bool { return entry == substitute })
	return true
}

// awaitDepartures waits until the sessions of the given directories that are shutting down have released their names.
func (c *clientSet) awaitDepartures(ctx context.Context, dirs ...string) {
	for {
		isLeaving := false
		c.mu.Lock()
		for entry, session := range c.sessionByName {
			isLeaving = isLeaving || (session.isLeaving && slices.Contains(dirs, entry.ProjectDir))
		}
		c.mu.Unlock()
		if !isLeaving || !notify.Sleep(ctx, pollInterval) {
			return
		}
	}
}
