package replicas

import (
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/localapi"
)

const (
	// removalDrainTimeout is how long the calls of a removed function may take to finish, the same as when
	// all of SlimFaas shuts down.
	removalDrainTimeout = 8 * time.Second
	// drainPollInterval is the pause between checks for open connections.
	drainPollInterval = 25 * time.Millisecond
)

// Add adds functions to a running fleet (the set of functions whose replicas run as local processes), either
// all of them or none.
func (f *Fleet) Add(functions []manifest.Function) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stopping {
		return fmt.Errorf("adding functions: %w", localapi.ErrStopping)
	}
	for _, fn := range functions {
		if f.workloads[fn.Name] != nil {
			return fmt.Errorf("adding %s: %w: it already exists", fn.Name, localapi.ErrConflict)
		}
	}
	for _, fn := range functions {
		f.startInitialReplicas(f.register(fn))
	}
	return nil
}

// Remove removes functions and returns when their processes have exited. It announces the removal, calls
// waitUnpublished to wait until the edges (the proxies) have stopped routing to the functions, lets running
// calls finish, and then stops the processes, each function before those that it depends on.
func (f *Fleet) Remove(names []string, waitUnpublished func()) {
	var removed []*workload
	f.mu.Lock()
	for _, name := range names {
		if w := f.workloads[name]; w != nil {
			removed = append(removed, w)
			f.unpublish(w)
		}
	}
	f.mu.Unlock()
	waitUnpublished()
	for deadline := time.Now().Add(removalDrainTimeout); f.hasConnections(removed) && time.Now().Before(deadline); {
		select {
		case <-f.opts.ForceStopCh:
			deadline = time.Time{}
		case <-time.After(drainPollInterval):
		}
	}
	f.stopInOrder(removed)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removedWorkloads = slices.DeleteFunc(f.removedWorkloads, func(w *workload) bool {
		return slices.Contains(removed, w)
	})
}

// unpublish tells the scalers (the autoscalers, which inform the edges) that a function no longer exists. Its
// processes keep running, and it stays in removedWorkloads so that Status still lists them. f.mu must be
// held.
func (f *Fleet) unpublish(w *workload) {
	w.removed = true
	f.removedWorkloads = append(f.removedWorkloads, w)
	delete(f.workloads, w.fn.Name)
	f.sortedNames = slices.DeleteFunc(f.sortedNames, func(name string) bool { return name == w.fn.Name })
	f.publisher.Delete(w.fn.Name)
}

// hasConnections reports whether any replica of the functions has an open connection.
func (f *Fleet) hasConnections(workloads []*workload) bool {
	var replicaPorts []int
	f.mu.Lock()
	if f.stopping { // the whole stack is stopping, and its edges have already finished their calls
		workloads = nil
	}
	for _, w := range workloads {
		for _, r := range w.activeReplicas() {
			if r.status.Port > 0 && r.status.PID > 0 { // a function with a debugUrl has no PID and is not stopped
				replicaPorts = append(replicaPorts, r.status.Port)
			}
		}
	}
	f.mu.Unlock()
	for _, port := range replicaPorts {
		if ports.HasConnections(port) {
			return true
		}
	}
	return false
}
