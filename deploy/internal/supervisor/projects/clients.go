package projects

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// firstClientTimeout is how long a stack waits for its first client (see clientSet) before it stops.
	firstClientTimeout = 5 * time.Second
	// pollInterval is the pause between checks while waiting for another process or client.
	pollInterval = 25 * time.Millisecond
)

// ErrNoClients is the cause with which a stack stops when it has no clients left.
var ErrNoClients = errors.New("no clients left")

// clientSet tracks the clients of a stack: the `slimfaas up` commands that have added a project to it. A
// project is a directory with the functions, jobs and processes of its manifest, which manifest.Parts holds.
// The stack runs as long as it has a client.
type clientSet struct {
	stopStack func(error)

	mu              sync.Mutex
	names           *nameRegistry
	clientCount     int
	stackIsStopping bool                         // no client can join any more
	sessionByName   map[nameEntry]*clientSession // the client that currently uses each name
}

// clientSession owns the names of one client's functions, jobs and processes.
type clientSession struct {
	isLeaving bool // the client has disconnected, but its processes may still be running
	// newNames are those that the project did not own before, until removeInheritedLogs has seen them.
	newNames []nameEntry
	newJobs  []string // the jobs among them, until removeInheritedRuns has seen them
}

func newClientSet(state stackdir.Dir, stopStack func(error)) (*clientSet, error) {
	names, err := readNameRegistry(state.Path(statedir.NamesFile))
	if err != nil {
		return nil, err
	}
	return &clientSet{stopStack: stopStack, names: names, sessionByName: map[nameEntry]*clientSession{}}, nil
}

// stopIfUnused stops the stack if it has no client after firstClientTimeout.
func (c *clientSet) stopIfUnused(ctx context.Context) {
	notify.Sleep(ctx, firstClientTimeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.clientCount == 0 && !c.stackIsStopping {
		c.stackIsStopping = true
		c.stopStack(ErrNoClients)
	}
}

// addClient counts a new client. It returns false if the stack is stopping.
func (c *clientSet) addClient() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.stackIsStopping {
		c.clientCount++
	}
	return !c.stackIsStopping
}

// removeClient removes a client, and stops the stack if it was the last. It reports whether the stack keeps
// running. If it does not, the stack's shutdown stops the client's processes in the proper order. session is
// nil if the client has not acquired its names.
func (c *clientSet) removeClient(session *clientSession) (stackContinues bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if session != nil {
		session.isLeaving = true
	}
	c.clientCount--
	if c.clientCount == 0 && !c.stackIsStopping {
		c.stackIsStopping = true
		c.stopStack(ErrNoClients)
	}
	return !c.stackIsStopping
}

// releaseNames frees those names of a session for which shouldRelease is true. Their processes must have exited.
func (c *clientSet) releaseNames(session *clientSession, shouldRelease func(nameEntry) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.sessionByName, func(entry nameEntry, owner *clientSession) bool {
		return owner == session && shouldRelease(entry)
	})
}

// acquireNames assigns stack-wide names to a project's functions, jobs and processes, and renames them in
// place. The returned map is indexed by kind ("function", "job" or "process") and declared name, and holds
// the assigned name. It waits for names whose client is leaving, and fails for names that another session uses.
func (c *clientSet) acquireNames(
	ctx context.Context, session *clientSession, projectDir string, projectParts *manifest.Parts,
) (map[string]map[string]string, error) {
	for {
		assignedNames, err := c.tryAcquireNames(session, projectDir, projectParts)
		if assignedNames != nil || err != nil {
			return assignedNames, err
		}
		if !notify.Sleep(ctx, pollInterval) {
			return nil, fmt.Errorf("waiting for the previous session to stop: %w", ctx.Err())
		}
	}
}

// tryAcquireNames is one attempt of acquireNames. It returns nil and no error if it has to wait.
func (c *clientSet) tryAcquireNames(
	session *clientSession, projectDir string, projectParts *manifest.Parts,
) (map[string]map[string]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entries := declaredNames(projectDir, *projectParts)
	assignedNames := map[string]map[string]string{functionKind: {}, jobKind: {}, processKind: {}}
	// Longer names go first, so that api does not become api-2 if the project declares that too.
	longestFirst := slices.Clone(entries)
	slices.SortStableFunc(longestFirst, func(a, b nameEntry) int { return len(b.DeclaredName) - len(a.DeclaredName) })
	knownCount := len(c.names.entries)
	for _, entry := range longestFirst {
		assignedNames[entry.Kind][entry.DeclaredName] = c.names.assign(entry.Kind, projectDir, entry.DeclaredName)
	}
	session.newNames = append(session.newNames, c.names.entries[knownCount:]...)
	for i, entry := range entries {
		entries[i].Name = assignedNames[entry.Kind][entry.DeclaredName]
	}
	for _, entry := range entries {
		if owner := c.sessionByName[entry]; owner != nil && owner.isLeaving {
			return nil, nil
		} else if owner != nil && owner != session {
			return nil, fmt.Errorf("the %s %s of %s %w: apply an edit with `slimfaas up --reload`, "+
				"stop it with `slimfaas down`, or choose another name with --name",
				entry.Kind, entry.DeclaredName, projectDir, agentapi.ErrAlreadyRunning)
		}
	}
	if err := c.names.write(); err != nil {
		return nil, err
	}
	for _, entry := range entries {
		c.sessionByName[entry] = session
	}
	projectParts.Rename(assignedNames[functionKind], assignedNames[jobKind], assignedNames[processKind])
	return assignedNames, nil
}
