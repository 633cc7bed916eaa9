package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// firstClientTimeout is how long a stack (a local SlimFaas with everything it runs) waits for its first
	// client (see clientSet) before it stops.
	firstClientTimeout = 5 * time.Second
	// unpublishTimeout is how long to wait for the edges (the proxies) to stop routing to a removed function.
	unpublishTimeout = 2 * time.Second
	// pollInterval is the pause between checks while waiting for another process or client.
	pollInterval = 25 * time.Millisecond
)

// errNoClients is the cause with which a stack stops when it has no clients left.
var errNoClients = errors.New("no clients left")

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

func newClientSet(state stateDir, stopStack func(error)) (*clientSet, error) {
	names, err := readNameRegistry(state.path(statedir.NamesFile))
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
		c.stopStack(errNoClients)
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
		c.stopStack(errNoClients)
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
				entry.Kind, entry.DeclaredName, projectDir, localapi.ErrAlreadyRunning)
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

// Join implements localapi.Joins. It adds the project of one `slimfaas up` command to the stack, runs it
// until ctx is done or the stack stops, and reports its progress through send.
func (s *stack) Join(ctx context.Context, request wire.LocalJoin, send func(wire.LocalJoined)) error {
	// Concat keeps the environment non-nil, because nil would mean "inherit the supervisor's environment".
	projectParts, err := manifest.DecodeParts(request.Parts, slices.Concat([]string{}, request.Environ))
	if err != nil {
		return fmt.Errorf("%w: %w", localapi.ErrInvalid, err)
	}
	if !s.clients.addClient() {
		return localapi.ErrStopping
	}
	session := &clientSession{}
	joined := &project{request: request, session: session, appliedParts: request.Parts, upArgs: projectParts.UpArgs}
	joined.appliedAt.Store(new(time.Now()))
	// The check comes before any name changes hands. If the project is running already, acquireNames says so.
	err = s.awaitDeclaredPorts(ctx, joined, projectParts.Functions, nil)
	if err != nil && !s.clients.isRunning(request.Folder) {
		s.clients.removeClient(nil)
		return err
	}
	declared := declaredNames(request.Folder, projectParts)
	adoptionNotes := s.adoptNames(ctx, request, declared)
	conflictReasons := s.reclaimNames(ctx, request, declared)
	assignedNames, err := s.clients.acquireNames(ctx, session, request.Folder, &projectParts)
	if err != nil {
		s.clients.removeClient(nil)
		return err
	}
	defer s.closeUnusedProjectPorts()
	defer s.clients.releaseNames(session, func(nameEntry) bool { return true })
	s.opts.Log.Info("client attached", "folder", request.Folder)
	hasNewGuessedName := !request.ExactNames && len(session.newNames) > 0
	adoptionNotes = append(adoptionNotes, s.adviseAdoption(ctx, joined, declared, hasNewGuessedName)...)
	removedLogs := s.removeInheritedLogs(session)
	joined.functions = projectParts.Functions
	joined.names = assignedNames[functionKind]
	joined.jobs = projectParts.Jobs
	joined.jobNames = assignedNames[jobKind]
	err = s.reserveEdgePorts(ctx, joined, projectParts.Functions)
	defer s.releaseEdgePorts(joined)
	reservedPorts := joined.ports
	if err == nil {
		err = s.publishNames(ctx, joined)
	}
	if err != nil {
		s.clients.removeClient(session)
		return err
	}
	projectParts.SetProjectURL(joined.url())
	undeclared := s.findUndeclaredSubscriptions(ctx, joined, projectParts.Functions)
	joined.processes, err = s.startProject(projectParts, joined.url)
	if err == nil {
		sessionID := s.allowReloads(joined)
		send(wire.LocalJoined{
			Type:        wire.LocalJoinEventAccepted,
			Version:     obs.Version,
			Names:       assignedNames[functionKind],
			Processes:   assignedNames[processKind],
			Jobs:        assignedNames[jobKind],
			Renamed:     s.clients.explainRenames(assignedNames, conflictReasons, joined.upArgs),
			URL:         s.url,
			Dashboard:   s.internalURL(),
			Session:     sessionID,
			ProjectURL:  joined.url(),
			RemovedLogs: removedLogs,
			ReloadsJobs: true,
			// clientMessages are the notes that every client prints, whatever its project.
			Notes: slices.Concat(adoptionNotes, s.clientMessages, s.pausedFunctionMessages(projectParts.Functions)),
		})
		if s.waitUntilEdgesKnow(ctx, projectParts.Functions) {
			s.wakeThroughScaler(ctx, withoutGroupRivals(projectParts.Functions, s.plan.stateDir.isPaused), request.Environ)
			s.awaitJobs(ctx, projectParts.Jobs, nil, request.Environ)
			s.removeInheritedRuns(ctx, joined)
			portURLs, notes := s.awaitEdgePorts(ctx, projectParts.Functions, reservedPorts)
			hostHolders, hostNotes := s.findHostHolders(ctx, projectParts.Functions, request.Environ)
			notes = slices.Concat(notes, hostNotes, s.describeEndedSubscriptions(ctx, joined, undeclared, nil),
				s.plan.describeIgnoredSettings(request.Environ, s.isSetting))
			if shortage, _ := s.diskShortage(ctx); shortage != "" {
				notes = append(notes, "warning: "+shortage)
			}
			send(wire.LocalJoined{Type: wire.LocalJoinEventReady, PortURLs: portURLs, HostHolders: hostHolders, Notes: notes})
		}
		select {
		case <-ctx.Done():
		case <-s.lifetimeCtx.Done():
			err = context.Cause(s.lifetimeCtx)
			if errors.Is(err, context.Canceled) {
				err = errors.New("it was asked to stop")
			}
			err = fmt.Errorf("the stack is stopping: %w", err)
		}
		projectParts = s.endReloads(sessionID)
	}
	s.opts.Log.Info("client detached", "folder", request.Folder)
	if s.clients.removeClient(session) && s.lifetimeCtx.Err() == nil {
		s.stopProject(projectParts, joined.processes)
	}
	return err
}

// pausedFunctionMessages returns a note for the client about each of its functions that the user has paused,
// and that therefore does not start.
func (s *stack) pausedFunctionMessages(functions []manifest.Function) (notes []string) {
	for i := range functions {
		if name := functions[i].Name; s.plan.stateDir.isPaused(name) {
			notes = append(notes, name+" is paused, and does not start until you run "+s.suggester().Command("resume", name))
		}
	}
	return notes
}

// startProject starts a project's functions, jobs and processes, either all of them or none. It returns the
// restarters that keep the manifest's long-running processes alive.
func (s *stack) startProject(
	projectParts manifest.Parts, projectURL func() string,
) (processes []*restarter, err error) {
	for i, f := range projectParts.Functions {
		// Make the function reachable at NAME.localhost.
		projectParts.Functions[i] = f.WithHost()
	}
	processPorts := make([]int, len(projectParts.Processes))
	for i, p := range projectParts.Processes {
		if holder := ports.DescribeListener(p.Port); p.Port > 0 && holder != "" {
			return nil, &ports.BusyError{Port: p.Port, NeededBy: "process " + p.Name, Holder: holder}
		}
		processPorts[i] = p.Port
		if p.AutoPort {
			processPorts[i], err = s.portAllocator.Allocate()
			if err != nil {
				return nil, fmt.Errorf("choosing a port for process %s: %w", p.Name, err)
			}
		}
	}
	if err := s.startFunctions(projectParts.Functions); err != nil {
		return nil, err
	}
	if err := s.jobRunner.Add(projectParts.Jobs); err != nil {
		s.stopProject(manifest.Parts{Functions: projectParts.Functions}, nil)
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return nil, localapi.ErrStopping
	}
	for i, p := range projectParts.Processes {
		r := s.startProcess(p, processPorts[i], projectURL)
		if p.AutoPort {
			r.allocatedPort = processPorts[i]
		}
		processes = append(processes, r)
	}
	s.processes = append(s.processes, processes...)
	return processes, nil
}

// startFunctions adds functions to the fleet, and starts those that do not need the scaler for that.
func (s *stack) startFunctions(functions []manifest.Function) error {
	// The fleet runs the replicas of all functions, except that the user runs those with a DebugURL.
	if err := s.fleet.Add(functions); err != nil {
		return err
	}
	for _, f := range functions { // start them now: the user wants to see the application run
		if f.DebugURL == "" && !startsThroughScaler(f) && !s.plan.stateDir.isPaused(f.Name) {
			// The caller wakes the others later.
			_, _ = s.fleet.Wake(wire.LocalWake{Function: f.Name}) // cannot fail: it was just added
		}
	}
	return nil
}

// stopProject stops a project's functions, jobs and processes, in the same order as the stack's shutdown.
func (s *stack) stopProject(projectParts manifest.Parts, processes []*restarter) {
	var jobs []string
	for i := range projectParts.Jobs {
		jobs = append(jobs, projectParts.Jobs[i].Name)
	}
	s.mu.Lock()
	if s.stopping { // the stack's shutdown stops them
		processes = nil
	}
	s.processes = slices.DeleteFunc(s.processes, func(r *restarter) bool { return slices.Contains(processes, r) })
	s.mu.Unlock()
	s.jobRunner.Remove(jobs) // first, because `slimfaas up` exits as soon as the functions are gone
	stopRemainingProcesses := func() { shutdownAll(processes) }
	if slices.ContainsFunc(projectParts.Functions, hasTCPPort) {
		halt := func(names []string) {
			s.fleet.Halt(names)
			s.fleet.RefuseCalls(names) // not earlier, because their last requests may queue async calls
		}
		halt(possibleTCPClients(projectParts.Functions))
		stopRemainingProcesses = s.stopClientProcesses(processes, projectParts.Functions, halt)
	}
	s.fleet.Remove(functionNames(projectParts.Functions), func() {
		ctx, cancel := context.WithTimeout(s.lifetimeCtx, unpublishTimeout)
		defer cancel()
		// Private functions cannot be waited for, because the edges omit them from the list that pollEdges
		// fetches.
		publicFunctions := slices.DeleteFunc(slices.Clone(projectParts.Functions), func(f manifest.Function) bool {
			return f.Spec.DefaultVisibility == function.Private
		})
		s.pollEdges(ctx, func(missingCount int) bool { return missingCount == len(publicFunctions) }, publicFunctions)
	})
	stopRemainingProcesses()
	for _, r := range processes {
		s.portAllocator.Release(r.allocatedPort)
	}
}

// waitUntilEdgesKnow waits until the stack is ready and every edge knows the functions, or until
// edgeSyncTimeout has passed. It returns false if ctx is done, or if the stack stops before it is ready.
func (s *stack) waitUntilEdgesKnow(ctx context.Context, functions []manifest.Function) bool {
	select {
	case <-ctx.Done():
		return false
	case <-s.lifetimeCtx.Done():
		return false
	case <-s.ready:
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, edgeSyncTimeout)
	defer cancel()
	if !s.pollEdges(timeoutCtx, func(missingCount int) bool { return missingCount == 0 }, functions) && ctx.Err() == nil {
		s.opts.Log.Warn("some joined functions are not yet known to the edge")
	}
	return ctx.Err() == nil
}

// pollEdges polls until isDone returns true for the number of functions that at least one edge does not know.
// It returns false if ctx is done first.
func (s *stack) pollEdges(ctx context.Context, isDone func(missingCount int) bool, functions []manifest.Function) bool {
	client := &http.Client{Timeout: readyRequestTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	for !isDone(len(s.functionsUnknownToEdges(ctx, client, functions))) {
		if !notify.Sleep(ctx, pollInterval) {
			return false
		}
	}
	return true
}
