package supervisor

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// firstClientTimeout is how long a stack waits for its first client before it stops.
	firstClientTimeout = 5 * time.Second
	// unpublishTimeout is how long to wait for the edges to drop a removed function.
	unpublishTimeout = 2 * time.Second
	// pollInterval is the pause between checks while waiting for another process or client.
	pollInterval = 25 * time.Millisecond
)

// errNoClients is the cause with which a stack stops when it has no clients left.
var errNoClients = errors.New("no clients left")

// clientSet tracks the clients of a stack: the `slimfaas up` commands that have added a project to it. The
// stack runs as long as it has a client.
type clientSet struct {
	stopStack func(error)

	mu     sync.Mutex
	names  *nameRegistry
	count  int
	closed bool                         // the stack is stopping, so no client can join
	inUse  map[nameEntry]*clientSession // the session that uses each name
}

// clientSession holds the names that one client uses.
type clientSession struct {
	names   []nameEntry
	leaving bool
}

func newClientSet(s stateDir, stopStack func(error)) (*clientSet, error) {
	names, err := readNameRegistry(s.path("names.json"))
	if err != nil {
		return nil, err
	}
	return &clientSet{stopStack: stopStack, names: names, inUse: map[nameEntry]*clientSession{}}, nil
}

// stopIfUnused stops the stack if it has no client after firstClientTimeout.
func (c *clientSet) stopIfUnused(ctx context.Context) {
	notify.Pause(ctx, firstClientTimeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.count == 0 && !c.closed {
		c.closed = true
		c.stopStack(errNoClients)
	}
}

// admit counts a new client. It returns false if the stack is stopping.
func (c *clientSet) admit() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.count++
	}
	return !c.closed
}

// leave removes a client, and stops the stack if it was the last. It reports whether the stack keeps running.
// If it does not, the stack's shutdown stops the client's processes in the proper order. s may be nil.
func (c *clientSet) leave(s *clientSession) (stackContinues bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s != nil {
		s.leaving = true
	}
	c.count--
	if c.count == 0 && !c.closed {
		c.closed = true
		c.stopStack(errNoClients)
	}
	return !c.closed
}

// releaseNames frees the names of a session. Its processes must have exited.
func (c *clientSet) releaseNames(s *clientSession) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range s.names {
		delete(c.inUse, name)
	}
}

// acquireNames assigns stack-wide names to a project's functions, jobs and processes, and renames them in
// parts. The returned map goes from kind and declared name to assigned name. It waits for names whose session
// is leaving, and fails for names that are in use.
func (c *clientSet) acquireNames(
	ctx context.Context, projectDir string, parts *manifest.Parts,
) (*clientSession, map[string]map[string]string, error) {
	for {
		s, names, err := c.tryAcquireNames(projectDir, parts)
		if s != nil || err != nil {
			return s, names, err
		}
		if !notify.Pause(ctx, pollInterval) {
			return nil, nil, fmt.Errorf("waiting for what leaves: %w", ctx.Err())
		}
	}
}

// tryAcquireNames is one attempt of acquireNames. It returns a nil session and no error if it has to wait.
func (c *clientSet) tryAcquireNames(
	projectDir string, parts *manifest.Parts,
) (*clientSession, map[string]map[string]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.names.pruneMissingProjects(func(o nameEntry) bool { return c.inUse[o] != nil })
	s, names := &clientSession{}, map[string]map[string]string{functionKind: {}, jobKind: {}, processKind: {}}
	assign := func(kind, declared string) {
		assigned := c.names.assign(kind, projectDir, declared)
		names[kind][declared] = assigned
		s.names = append(s.names, nameEntry{Kind: kind, Name: assigned, ProjectDir: projectDir, Declared: declared})
	}
	for i := range parts.Functions {
		assign(functionKind, parts.Functions[i].Name)
	}
	for i := range parts.Jobs {
		assign(jobKind, parts.Jobs[i].Name)
	}
	for i := range parts.Processes {
		assign(processKind, parts.Processes[i].Name)
	}
	for _, o := range s.names {
		if other := c.inUse[o]; other != nil && other.leaving {
			return nil, nil, nil
		} else if other != nil {
			return nil, nil, fmt.Errorf("the %s %s of %s %w: stop it with `slimfaas down`, or choose another name with --name",
				o.Kind, o.Declared, projectDir, localapi.ErrAlreadyRunning)
		}
	}
	if err := c.names.write(); err != nil {
		return nil, nil, err
	}
	for _, o := range s.names {
		c.inUse[o] = s
	}
	parts.Rename(names[functionKind], names[jobKind], names[processKind])
	return s, names, nil
}

// Join implements localapi.Joins.
func (s *stack) Join(ctx context.Context, request wire.LocalJoin, send func(wire.LocalJoined)) error {
	parts, err := manifest.ReadParts(request.Parts, slices.Concat([]string{}, request.Environ))
	if err != nil {
		return fmt.Errorf("%w: %w", localapi.ErrInvalid, err)
	}
	if !s.clients.admit() {
		return localapi.ErrStopping
	}
	obstacles := map[string]string{}
	if request.ExactNames {
		obstacles = s.claimNames(ctx, request, parts.Functions)
	}
	session, names, err := s.clients.acquireNames(ctx, request.Folder, &parts)
	if err != nil {
		s.clients.leave(nil)
		return err
	}
	defer s.clients.releaseNames(session)
	s.opts.Log.Info("client attached", "folder", request.Folder)
	processes, err := s.addParts(parts)
	if err == nil {
		send(wire.LocalJoined{
			Type: wire.LocalJoinedHere, Names: names[functionKind], Processes: names[processKind], Jobs: names[jobKind],
			Renamed: s.clients.explainRenames(names[functionKind], obstacles),
			URL:     s.url, Dashboard: s.internalURL(), Notes: slices.Concat(s.notes, s.pauseNotes(parts.Functions)),
		})
		if s.waitUntilPublished(ctx, parts.Functions) {
			s.wakeDependents(ctx, parts.Functions, request.Environ)
			send(wire.LocalJoined{Type: wire.LocalJoinedReady})
		}
		select {
		case <-ctx.Done():
		case <-s.lifetime.Done():
			err = context.Cause(s.lifetime)
			if errors.Is(err, context.Canceled) {
				err = errors.New("somebody has told it to end")
			}
			err = fmt.Errorf("the stack ends: %w", err)
		}
	}
	s.opts.Log.Info("client detached", "folder", request.Folder)
	if s.clients.leave(session) && s.lifetime.Err() == nil {
		s.removeParts(parts, processes)
	}
	return err
}

// pauseNotes returns a note for the client about each of its functions that is paused.
func (s *stack) pauseNotes(functions []manifest.Function) (notes []string) {
	for i := range functions {
		if name := functions[i].Name; s.plan.state.isPaused(name) {
			notes = append(notes, name+" is paused, and does not start until you run `slimfaas resume "+name+"`")
		}
	}
	return notes
}

// addParts starts a project's functions, jobs and processes, either all of them or none.
func (s *stack) addParts(parts manifest.Parts) (processes []*restarter, err error) {
	for i, f := range parts.Functions {
		parts.Functions[i] = f.WithHost()
	}
	processPorts := make([]int, len(parts.Processes))
	for i, p := range parts.Processes {
		if holder := ports.DescribeListener(p.Port); p.Port > 0 && holder != "" {
			return nil, &ports.BusyError{Port: p.Port, For: "process " + p.Name, Holder: holder}
		}
		processPorts[i] = p.Port
		if p.AutoPort {
			processPorts[i], err = s.portRange.Allocate()
			if err != nil {
				return nil, fmt.Errorf("choosing a port for process %s: %w", p.Name, err)
			}
		}
	}
	if err := s.fleet.Add(parts.Functions); err != nil {
		return nil, err
	}
	for _, f := range parts.Functions { // start them now: the user wants to see the application run
		if f.DebugURL == "" && len(f.Spec.DependsOn) == 0 && !s.plan.state.isPaused(f.Name) { // Join wakes the others
			_, _ = s.fleet.Wake(wire.LocalWake{Function: f.Name}) // cannot fail: it was just added
		}
	}
	if err := s.jobRunner.Add(parts.Jobs); err != nil {
		s.removeParts(manifest.Parts{Functions: parts.Functions}, nil)
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return nil, localapi.ErrStopping
	}
	for i, p := range parts.Processes {
		k := s.startProcess(p, processPorts[i])
		if p.AutoPort {
			k.port = processPorts[i]
		}
		processes = append(processes, k)
	}
	s.processes = append(s.processes, processes...)
	return processes, nil
}

// removeParts stops a project's functions, jobs and processes, in the same order as the stack's shutdown.
func (s *stack) removeParts(parts manifest.Parts, processes []*restarter) {
	var functions, jobs []string
	for i := range parts.Functions {
		functions = append(functions, parts.Functions[i].Name)
	}
	for i := range parts.Jobs {
		jobs = append(jobs, parts.Jobs[i].Name)
	}
	s.mu.Lock()
	if s.stopping { // the stack's shutdown stops them
		processes = nil
	}
	s.processes = slices.DeleteFunc(s.processes, func(k *restarter) bool { return slices.Contains(processes, k) })
	s.mu.Unlock()
	var work sync.WaitGroup
	work.Go(func() { s.jobRunner.Remove(jobs) })
	s.fleet.Remove(functions, func() {
		ctx, cancel := context.WithTimeout(s.lifetime, unpublishTimeout)
		defer cancel()
		public := slices.DeleteFunc(slices.Clone(parts.Functions), func(f manifest.Function) bool {
			return f.Spec.DefaultVisibility == function.Private // the edges do not list these to us
		})
		s.pollEdges(ctx, func(missing int) bool { return missing == len(public) }, public)
		work.Wait() // `slimfaas up` exits when the functions are gone, so the jobs go first
	})
	shutdownAll(processes)
	for _, k := range processes {
		s.portRange.Release(k.port)
	}
}

// waitUntilPublished waits until the stack is ready and every edge knows the functions, or until
// publishTimeout has passed. It returns false if ctx is done, or if the stack stops before it is ready.
func (s *stack) waitUntilPublished(ctx context.Context, functions []manifest.Function) bool {
	select {
	case <-ctx.Done():
		return false
	case <-s.lifetime.Done():
		return false
	case <-s.ready:
	}
	limited, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if !s.pollEdges(limited, func(missing int) bool { return missing == 0 }, functions) && ctx.Err() == nil {
		s.opts.Log.Warn("some joined functions are not yet known to the edge")
	}
	return ctx.Err() == nil
}

// pollEdges polls until done accepts the number of functions that at least one edge does not know. It returns
// false if ctx is done first.
func (s *stack) pollEdges(ctx context.Context, done func(missing int) bool, functions []manifest.Function) bool {
	client := &http.Client{Timeout: readyRequestTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	for !done(len(s.unpublishedFunctions(ctx, client, functions))) {
		if !notify.Pause(ctx, pollInterval) {
			return false
		}
	}
	return true
}
