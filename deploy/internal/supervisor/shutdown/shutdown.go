// Package shutdown stops a local stack, or one of its projects, so that each program can still reach its store when it
// saves its state. The pure function order decides on the steps, and Stopper runs them.
//
// Beyond what DependsOn declares, the order follows the programs' sockets. A worker that has no open connection to its
// store looks like a store itself if it listens or runs in a container, and can then stop after the real one. A script
// counts as listening if a server uses a port that belongs to none of the project's programs. On macOS, Unix
// sockets are not seen.
//
// Each step has its own grace period, and a program that ignores SIGTERM can take two of them. When the whole stack
// stops, a TCP function waits for its clients to disconnect, and a job run for its queries, for at most EDGE_DRAIN in
// all.
package shutdown

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/helpers"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/jobs"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/replicas"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// Stopper stops the programs of a stack.
type Stopper struct {
	Components *components.Set
	Fleet      *replicas.Fleet
	Jobs       *jobs.Runner
	Helpers    *helpers.Set
	// ForceStopCh is closed to end all waiting.
	ForceStopCh <-chan struct{}
}

// StopAllButQueues stops the user's programs, the edges and the scalers. It calls stopAPI once no scaler needs the
// agent API any more.
func (s *Stopper) StopAllButQueues(stopAPI func()) {
	if slices.ContainsFunc(s.Fleet.Functions(), func(f manifest.Function) bool { return len(tcpPorts(f)) > 0 }) {
		s.stopBehindOpenTCPPorts()
	}
	s.Components.StopEdgesAndScalers()
	stopAPI()
	s.Fleet.BeginStop()
	var jobsStopped sync.WaitGroup
	jobsStopped.Go(s.Jobs.Stop)
	processes := s.Helpers.TakeAll()
	observed := s.observe(s.Fleet.Functions(), s.Jobs.Jobs(), processes)
	observed.prefersOneStep = true
	s.runSteps(order(observed), processes, time.Time{}, s.Fleet.Halt)
	s.Fleet.Stop()
	jobsStopped.Wait()
}

// stopBehindOpenTCPPorts drains the edges, and stops the user's programs while the TCP ports are still open, because
// they are the only way to a database.
func (s *Stopper) stopBehindOpenTCPPorts() {
	functions := s.Fleet.Functions()
	drainEndsAt := s.Components.DrainEdges()
	var allTCPPorts []int
	for _, f := range functions {
		allTCPPorts = append(allTCPPorts, tcpPorts(f)...)
	}
	// A run may be in the middle of a query, and rarely has a handler for its stop signal.
	s.waitWhile(drainEndsAt, func() bool { return s.Jobs.HasActiveRuns() && hasConnections(allTCPPorts) })
	s.Jobs.Stop() // first, because a run would use up its retries without the functions and processes
	processes := s.Helpers.TakeAll()
	s.runSteps(order(s.observe(functions, s.Jobs.Jobs(), processes)), processes, drainEndsAt, func(names []string) {
		s.Fleet.RefuseCalls(names)
		s.Fleet.Halt(names) // before BeginStop, it disconnects a server's clients before its stop signal
	})
}

// StopProject stops a project's functions, jobs and processes, while the stack keeps running.
func (s *Stopper) StopProject(parts manifest.Parts, processes []*helpers.Helper) {
	var jobNames []string
	for i := range parts.Jobs {
		jobNames = append(jobNames, parts.Jobs[i].Name)
	}
	processes = s.Helpers.Take(processes)
	s.Jobs.Remove(jobNames) // first, because `slimfaas up` exits as soon as the functions are gone
	var haltedCount atomic.Int64
	s.runSteps(order(s.observe(parts.Functions, parts.Jobs, processes)), processes, time.Time{}, func(names []string) {
		if int(haltedCount.Add(int64(len(names)))) < len(parts.Functions) {
			s.Fleet.Halt(names)
			s.Fleet.RefuseCalls(names) // not earlier, because their last requests may queue async calls
			return
		}
		s.Fleet.Remove(manifest.FunctionNames(parts.Functions), func() {
			s.Components.Edges().AwaitUnpublished(parts.Functions)
		})
	})
	s.Helpers.ReleasePorts(processes)
}

// runSteps returns when the programs of all steps have exited. Until drainEndsAt, a TCP function waits for its
// clients to disconnect. halt must stop functions, and wait for them.
func (s *Stopper) runSteps(steps []step, processes []*helpers.Helper, drainEndsAt time.Time, halt func([]string)) {
	var exited sync.WaitGroup
	begun := make(chan struct{})
	for _, step := range steps {
		s.waitWhile(drainEndsAt, func() bool { return hasConnections(step.tcpPorts) })
		close(begun) // starts the second grace periods of the previous step
		begun = make(chan struct{})
		var exitedOrOverdue sync.WaitGroup
		if len(step.functions) > 0 {
			done := addOnce(&exitedOrOverdue)
			s.Fleet.PostponeKill(step.waitingFunctions, done, begun)
			exited.Go(func() {
				halt(step.functions)
				done()
			})
		}
		for _, h := range processes {
			if !slices.Contains(step.processes, h.Name()) {
				continue
			}
			done := addOnce(&exitedOrOverdue)
			if p := h.Running(); p != nil && slices.Contains(step.waitingProcesses, h.Name()) {
				p.PostponeKill(done, begun)
			}
			exited.Go(func() {
				h.Shutdown()
				done()
			})
		}
		exitedOrOverdue.Wait()
	}
	close(begun)
	exited.Wait()
}

// waitWhile waits until the condition is false, the deadline has passed, or the stop is forced.
func (s *Stopper) waitWhile(deadline time.Time, condition func() bool) {
	const pollInterval = 50 * time.Millisecond
	for time.Now().Before(deadline) && condition() {
		select {
		case <-s.ForceStopCh:
			return
		case <-time.After(pollInterval):
		}
	}
}

func hasConnections(tcpPorts []int) bool {
	return slices.ContainsFunc(tcpPorts, sockowner.HasConnections)
}

// addOnce adds a task to wg, and returns a function that ends it and may be called repeatedly.
func addOnce(wg *sync.WaitGroup) (done func()) {
	wg.Add(1)
	return sync.OnceFunc(wg.Done)
}
