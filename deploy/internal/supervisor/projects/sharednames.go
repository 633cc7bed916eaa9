package projects

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/helpers"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// isShared reports whether this is the stack on which commands translate names.
func (n *nameClaims) isShared() bool {
	root, err := statedir.Root(n.opts.Environ)
	return err == nil && n.opts.StateDir.Root == statedir.SharedStackDir(root)
}

// suggester returns the formatter for the commands that the stack's messages suggest.
func (n *nameClaims) suggester() wire.Suggester {
	if !n.isShared() {
		return wire.Suggester{}
	}
	return wire.Suggester{AmbiguousNames: statedir.AmbiguousNames(n.clients.registeredNames())}
}

// removeInheritedLogs deletes what earlier owners have logged under a session's new names, and lists those logs.
func (n *nameClaims) removeInheritedLogs(session *clientSession) (removed []string) {
	newNames := session.newNames
	session.newNames = nil
	if !n.isShared() || len(newNames) == 0 {
		return nil
	}
	files, _ := os.ReadDir(n.opts.StateDir.Path("logs")) // what cannot be listed cannot be shown either
	for _, entry := range newNames {
		if entry.Kind == jobKind { // its logs are in the queue
			session.newJobs = append(session.newJobs, entry.Name)
			continue
		}
		replicaPattern := regexp.MustCompile(`^fn-` + regexp.QuoteMeta(entry.Name) + `-\d+$`)
		for _, file := range files {
			log := strings.TrimSuffix(file.Name(), ".log")
			if (entry.Kind == functionKind && replicaPattern.MatchString(log)) ||
				(entry.Kind == processKind && log == helpers.PrefixedName(entry.Name)) {
				n.opts.ProcessManager.RemoveLog(log)
				removed = append(removed, log)
			}
		}
	}
	return removed
}

func (c *clientSet) registeredNames() []nameEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.names.entries)
}

// retireUnusedNames marks the names that a running project owns but does not use.
func (c *clientSet) retireUnusedNames(dir string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	hasChanged := false
	for i, entry := range c.names.entries {
		if entry.ProjectDir == dir && !entry.IsRetired && c.sessionByName[entry] == nil {
			c.names.entries[i].IsRetired = true
			hasChanged = true
		}
	}
	if !hasChanged {
		return nil
	}
	return c.names.write()
}
