// Package shutdown stops a local stack, or one of its projects, so that each program can still reach its store when it
// saves its state. Both take the same sequence:
//
//  1. Deliveries, events and job starts end, and a whole stack closes its public HTTP ports. The calls that are running
//     get EDGE_DRAIN, while everything still serves.
//  2. The job runs stop, and then the functions and processes, in the steps that the pure function order decides on. A
//     function refuses sync calls from just before its stop signal. All else at SLIMFAAS_URL keeps working.
//  3. A project's functions and jobs are removed. A whole stack stops its edges and scalers instead.
//
// The edges learn of 1 and 2 from the supervisor itself, as a wire.LocalStop, and confirm them. Through the function
// table, a refusal could arrive after the stop signal of a program that needs it, or not at all without a scaler.
//
// Beyond what DependsOn declares, the order follows the programs' sockets. A worker that has no open connection to its
// store looks like a store itself if it listens or runs in a container, and can then stop after the real one. A script
// counts as listening if a server uses a port that belongs to none of the project's programs. On macOS, Unix
// sockets are not seen.
//
// Each step has its own grace period, and a program that ignores SIGTERM can take two of them. A TCP function waits
// for its clients to disconnect, and a job run for its queries, within the same EDGE_DRAIN.
package shutdown

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/components"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/helpers"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/jobs"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/replicas"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// edgeResponseMargin is how long after the deadline of a stage the stop still waits for an edge.
const edgeResponseMargin = time.Second

// Stopper stops the programs of a stack.
type Stopper struct {
	Components *components.Set
	Fleet      *replicas.Fleet
	Jobs       *jobs.Runner
	Helpers    *helpers.Set
	// ForceStopCh is closed to end all waiting.
	ForceStopCh <-chan struct{}

	// projectStops is read-locked by each StopProject, whose programs need the edges until they have exited.
	projectStops sync.RWMutex
}

// StopAllButQueues stops the user's programs, the edges and the scalers. It calls stopAPI once no scaler needs the
// agent API any more.
func (s *Stopper) StopAllButQueues(stopAPI func()) {
	s.projectStops.Lock()
	defer s.projectStops.Unlock()
	ctx, endStages := context.WithCancel(context.Background())
	defer endStages()
	parts := manifest.Parts{Functions: s.Fleet.Functions(), Jobs: s.Jobs.Jobs()}
	s.stopPrograms(ctx, wire.LocalStop{IsWholeStack: true}, parts, s.Helpers.TakeAll())
	s.Jobs.Stop() // these two stop what a join or a reload has added meanwhile
	s.Fleet.Stop()
	s.Components.StopEdgesAndScalers()
	stopAPI()
}

// StopProject stops a project's functions, jobs and processes, while the stack keeps running.
func (s *Stopper) StopProject(parts manifest.Parts, processes []*helpers.Helper) {
	s.projectStops.RLock()
	defer s.projectStops.RUnlock()
	ctx, endStages := context.WithCancel(context.Background())
	defer endStages()
	functionNames := manifest.FunctionNames(parts.Functions)
	processes = s.Helpers.Take(processes)
	drain := wire.LocalStop{Functions: functionNames}
	for _, h := range processes {
		if p := h.Running(); p != nil {
			drain.ProcessGroups = append(drain.ProcessGroups, p.PID)
		}
	}
	s.stopPrograms(ctx, drain, parts, processes)
	s.Helpers.ReleasePorts(processes)
	s.Jobs.Remove(jobNamesOf(parts))
	s.Fleet.Remove(functionNames, func() { s.Components.Edges().AwaitUnpublished(parts.Functions) })
}

// stopPrograms takes the first two parts of the sequence. drain is the first stage for the edges, without its deadline.
// All stages last until ctx is done.
func (s *Stopper) stopPrograms(
	ctx context.Context, drain wire.LocalStop, parts manifest.Parts, processes []*helpers.Helper,
) {
	jobNames := jobNamesOf(parts)
	s.Jobs.Hold(jobNames)
	drain.Deadline = time.Now().Add(s.Components.Edges().DrainTimeout())
	if drain.IsWholeStack {
		drain.Deadline = drain.Deadline.Add(s.Components.Edges().DrainDelay())
	}
	s.awaitStage(ctx, drain)

	var allTCPPorts []int
	for _, f := range parts.Functions {
		allTCPPorts = append(allTCPPorts, tcpPorts(f)...)
	}
	// A run may be in the middle of a query, and rarely has a handler for its stop signal.
	s.waitWhile(drain.Deadline, func() bool { return s.Jobs.HasActiveRuns(jobNames) && hasConnections(allTCPPorts) })
	s.Jobs.Interrupt(jobNames) // first, because a run would use up its retries without the functions and processes

	observed := s.observe(parts.Functions, parts.Jobs, processes)
	observed.prefersOneStep = drain.IsWholeStack && len(allTCPPorts) == 0
	s.runSteps(ctx, order(observed), processes, drain.Deadline)
}

func jobNamesOf(parts manifest.Parts) (names []string) {
	for i := range parts.Jobs {
		names = append(names, parts.Jobs[i].Name)
	}
	return names
}

// awaitStage begins a stage on the edges, and waits until they have done its waiting, or the stop is forced.
func (s *Stopper) awaitStage(ctx context.Context, stage wire.LocalStop) {
	select {
	case <-s.Components.Edges().BeginStop(ctx, stage):
	case <-time.After(time.Until(stage.Deadline) + edgeResponseMargin):
	case <-s.ForceStopCh:
	}
}

// refuseCalls returns when the functions refuse calls, and have none open. A request that has just begun gets a moment
// even after drainEndsAt.
func (s *Stopper) refuseCalls(ctx context.Context, names []string, drainEndsAt time.Time) {
	s.awaitStage(ctx, wire.LocalStop{
		Functions:    names,
		RefusesCalls: true,
		Deadline:     time.Now().Add(max(time.Until(drainEndsAt), wire.WatchDrainTimeout)),
	})
}

// runSteps returns when the programs of all steps have exited. Until drainEndsAt, a TCP function waits for its
// clients to disconnect.
func (s *Stopper) runSteps(ctx context.Context, steps []step, processes []*helpers.Helper, drainEndsAt time.Time) {
	var exited sync.WaitGroup
	begun := make(chan struct{})
	for _, step := range steps {
		s.waitWhile(drainEndsAt, func() bool { return hasConnections(step.tcpPorts) })
		batches := s.Fleet.StopBatches(step.functions)
		if len(batches) > 0 {
			s.refuseCalls(ctx, batches[0], drainEndsAt) // before the step's processes stop, which their requests may need
		}
		close(begun) // starts the second grace periods of the previous step
		begun = make(chan struct{})
		var exitedOrOverdue sync.WaitGroup
		if len(batches) > 0 {
			done := addOnce(&exitedOrOverdue)
			s.Fleet.PostponeKill(step.waitingFunctions, done, begun)
			exited.Go(func() {
				s.Fleet.HaltDrained(batches[0])
				for _, dependencies := range batches[1:] {
					s.refuseCalls(ctx, dependencies, drainEndsAt)
					s.Fleet.HaltDrained(dependencies)
				}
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
