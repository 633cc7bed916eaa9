package replicas

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
)

// Add adds functions to a running fleet, either all of them or none.
func (f *Fleet) Add(functions []manifest.Function) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stopping {
		return fmt.Errorf("adding functions: %w", agentapi.ErrStopping)
	}
	for _, fn := range functions {
		if f.workloads[fn.Name] != nil {
			return fmt.Errorf("adding %s: %w: it already exists", fn.Name, agentapi.ErrConflict)
		}
	}
	for _, fn := range functions {
		f.startInitialReplicas(f.register(fn))
	}
	return nil
}

// Functions returns the definitions of the fleet's functions, in no particular order.
func (f *Fleet) Functions() (functions []manifest.Function) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.workloads {
		functions = append(functions, w.fn)
	}
	return functions
}

// PIDs returns the pids of the functions' replicas and of their descendants.
func (f *Fleet) PIDs(names []string) (pids []int) {
	for _, p := range f.runningProcesses(names) {
		pids = append(pids, p.TreePIDs(false)...)
	}
	return pids
}

// PostponeKill calls [process.Process.PostponeKill] for the running replicas of the named functions.
func (f *Fleet) PostponeKill(names []string, onOverdue func(), resume <-chan struct{}) {
	for _, p := range f.runningProcesses(names) {
		p.PostponeKill(onOverdue, resume)
	}
}

func (f *Fleet) runningProcesses(names []string) (processes []*process.Process) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range names {
		if w := f.workloads[name]; w != nil {
			for _, r := range w.replicas {
				if r.process != nil && r.status.PID != 0 {
					processes = append(processes, r.process)
				}
			}
		}
	}
	return processes
}

// Remove drains and stops functions, each before those that it depends on. They stay published meanwhile, so that the
// edges close their standing connections and their last requests can make calls. It then announces the removal, and
// calls waitUnpublished to wait until the edges know of it.
func (f *Fleet) Remove(names []string, waitUnpublished func()) {
	removed := f.halt(names)
	f.mu.Lock()
	for _, w := range removed {
		f.unpublish(w)
	}
	f.mu.Unlock()
	waitUnpublished()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removedWorkloads = slices.DeleteFunc(f.removedWorkloads, func(w *workload) bool {
		return slices.Contains(removed, w)
	})
}

// Halt drains and stops functions, each before those that it depends on. No replica starts until they are passed to
// Replace or Remove, so their new requests wait.
func (f *Fleet) Halt(names []string) { f.halt(names) }

// HaltDrained is like Halt for functions whose calls the edges have ended, so their stop signals wait for nothing.
func (f *Fleet) HaltDrained(names []string) {
	f.mu.Lock()
	for _, w := range f.findWorkloads(names) {
		w.isDrained = true
	}
	f.mu.Unlock()
	f.halt(names)
}

// findWorkloads returns those of the named functions that exist. f.mu must be held.
func (f *Fleet) findWorkloads(names []string) (found []*workload) {
	for _, name := range names {
		if w := f.workloads[name]; w != nil {
			found = append(found, w)
		}
	}
	return found
}

// Resume lets those of the functions that are still halted start again with their old definitions.
func (f *Fleet) Resume(names []string) {
	var halted []manifest.Function
	f.mu.Lock()
	for _, name := range names {
		if w := f.workloads[name]; w != nil && !w.leavingSince.IsZero() {
			halted = append(halted, w.fn)
		}
	}
	f.mu.Unlock()
	for _, fn := range halted {
		f.Replace(fn, fn.Spec.Group != nil) // only the scaler knows whose turn it is
	}
}

func (f *Fleet) halt(names []string) (halted []*workload) {
	f.mu.Lock()
	halted = f.findWorkloads(names)
	for _, w := range halted {
		w.leavingSince = time.Now()
	}
	f.mu.Unlock()
	f.stopInOrder(halted)
	return halted
}

// Replace gives a halted function a new definition, and reports whether it was awake. If so, it starts again at once,
// unless viaScaler leaves that to the scaler.
func (f *Fleet) Replace(fn manifest.Function, viaScaler bool) (wasAwake bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.workloads[fn.Name]
	if old == nil || f.stopping {
		return false
	}
	isPaused := f.opts.IsPaused != nil && f.opts.IsPaused(fn.Name)
	wasAwake = old.desiredReplicas > 0 && !isPaused
	w := newWorkload(fn)
	w.scaledForRestart = wasAwake
	w.configID = strconv.FormatUint(old.revision, 10)
	f.workloads[fn.Name] = w
	f.startInitialReplicas(w)
	if wasAwake && !viaScaler && fn.DebugURL == "" {
		f.setDesiredReplicas(w, fn.Spec.At(time.Now()).ActiveReplicas(), nil)
	}
	f.publish(w)
	return wasAwake
}

// unpublish tells the scalers that a function no longer exists. It stays in removedWorkloads so that Status still lists
// it. f.mu must be held.
func (f *Fleet) unpublish(w *workload) {
	f.removedWorkloads = append(f.removedWorkloads, w)
	delete(f.workloads, w.fn.Name)
	f.sortedNames = slices.DeleteFunc(f.sortedNames, func(name string) bool { return name == w.fn.Name })
	f.publisher.Delete(w.fn.Name)
}
