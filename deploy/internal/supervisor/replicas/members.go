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
	// drains is how long the calls of a function that is removed may take to end, as when the whole stack ends.
	drains = 8 * time.Second
	// lookAgain is the pause between two looks at what still calls it.
	lookAgain = 25 * time.Millisecond
)

// Add takes in functions while others run, all of them or none.
func (f *Fleet) Add(functions []manifest.Function) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stopping {
		return fmt.Errorf("adding functions: %w", localapi.ErrStopping)
	}
	for _, fn := range functions {
		if f.workloads[fn.Name] != nil {
			return fmt.Errorf("adding %s: %w: there is one", fn.Name, localapi.ErrConflict)
		}
	}
	for _, fn := range functions {
		f.startInitial(f.know(fn))
	}
	return nil
}

// Remove lets functions go, and returns when nothing of them runs any more. Whoever routes calls is told first, and hidden waits until they
// have understood. Then calls that run may end, and at last the processes are stopped.
func (f *Fleet) Remove(names []string, hidden func()) {
	var gone []*workload
	f.mu.Lock()
	for _, name := range names {
		if w := f.workloads[name]; w != nil {
			gone = append(gone, w)
			f.forget(w)
		}
	}
	f.mu.Unlock()
	hidden()
	for late := time.Now().Add(drains); f.busy(gone) && time.Now().Before(late); {
		select {
		case <-f.o.Hurry:
			late = time.Time{}
		case <-time.After(lookAgain):
		}
	}
	f.stopInOrder(gone)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leaving = slices.DeleteFunc(f.leaving, func(w *workload) bool { return slices.Contains(gone, w) })
}

// forget a function: its name is free as soon as its processes have ended. The lock is held.
func (f *Fleet) forget(w *workload) {
	w.removed = true
	f.leaving = append(f.leaving, w)
	delete(f.workloads, w.f.Name)
	f.order = slices.DeleteFunc(f.order, func(name string) bool { return name == w.f.Name })
	f.ledger.Delete(w.f.Name)
}

// busy says whether somebody is connected to a process of these functions.
func (f *Fleet) busy(functions []*workload) bool {
	var at []int
	f.mu.Lock()
	if f.stopping { // edges have waited already
		functions = nil
	}
	for _, w := range functions {
		for _, r := range w.live() {
			if r.published.Port > 0 && r.published.PID > 0 { // what somebody else runs goes on
				at = append(at, r.published.Port)
			}
		}
	}
	f.mu.Unlock()
	for _, port := range at {
		if ports.HasConnections(port) {
			return true
		}
	}
	return false
}
