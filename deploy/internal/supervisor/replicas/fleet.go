// Package replicas runs the functions of a local stack. It starts as many replicas as wanted, checks their health, starts them
// again after a crash, stops them, and tells whoever watches.
package replicas

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/ledger"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options of a Fleet. All are required but Habits, Paused, NoRestart and Hurry.
type Options struct {
	Namespace string
	Host      *process.Host
	Ports     *ports.Range
	Environ   []string                   // what functions inherit
	URL       string                     // of the entry, given to functions as SLIMFAAS_URL
	Habits    *Habits                    // nil: they are forgotten at once
	Paused    func(function string) bool // nil: no function is paused
	NoRestart bool                       // a replica that died stays dead
	Hurry     <-chan struct{}
	Log       *slog.Logger
}

// Fleet is all functions of one stack. It implements localapi.Backend.
type Fleet struct {
	o        Options
	ledger   *ledger.Functions
	replicas sync.WaitGroup

	mu        sync.Mutex // guards what follows; never held while waiting
	workloads map[string]*workload
	order     []string
	leaving   []*workload // removed, and not gone yet: only the status still tells of them
	instances int
	stopping  bool
}

type workload struct {
	restarting bool // the last scale request was part of a restart

	f        manifest.Function
	wanted   int
	revision uint64 // as last published; the status needs the revision after the ledger has forgotten the function
	replicas map[int]*replica
	shared   int  // a port that every replica wants, whatever it is given; 0: there is none
	settled  bool // it was brought to what it has from its beginning
	// replacing is set while all replicas are shutting down. No new one starts until they are gone, because it would
	// read the files that they are still writing.
	replacing bool
	removed   bool // it is no longer published, although its processes may still run
}

// replica is one place of a workload: a process, its successors after crashes, and the waits between.
type replica struct {
	name  string
	index int
	stop  chan struct{} // closed once: told to stop
	gone  chan struct{} // closed when its last process has exited
	// drain is how long open requests may take between stop and the shutdown. It is set before stop is closed.
	drain time.Duration

	// Guarded by Fleet.mu.
	published wire.LocalReplica
	process   *process.Process // the last one that was started
	shown     bool             // a process was started or could not be: from then on watchers see it
	stopping  bool

	// logged is the last obstacle to its start that the log has. Only its own goroutine uses it.
	logged string
}

func newReplica(name string, index int) *replica {
	return &replica{name: name, index: index, stop: make(chan struct{}), gone: make(chan struct{})}
}

// requestStop tells the replica to shut down. Fleet.mu is held.
func (r *replica) requestStop() {
	r.stopping, r.published.State, r.published.Detail = true, wire.LocalStopping, ""
	close(r.stop)
}

// New makes the workloads, with nothing running.
func New(o Options, functions []manifest.Function) *Fleet {
	// Scalers end with this program, so no scaler remembers a revision of an earlier fleet.
	f := &Fleet{o: o, ledger: ledger.NewFunctions(o.Log, 0), workloads: map[string]*workload{}}
	for _, fn := range functions {
		f.know(fn)
	}
	return f
}

// know publishes a function of which nothing runs yet. The lock is held, or the fleet is not shared yet.
func (f *Fleet) know(fn manifest.Function) *workload {
	w := &workload{f: fn, replicas: map[int]*replica{}}
	f.workloads[fn.Name] = w
	at, _ := slices.BinarySearch(f.order, fn.Name)
	f.order = slices.Insert(f.order, at, fn.Name)
	f.publish(w)
	return w
}

// Start brings every function to its ReplicasMin, and begins to look after those that somebody else runs.
func (f *Fleet) Start() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.order {
		f.startInitial(f.workloads[name])
	}
}

// startInitial brings a function to what it has from its beginning, once. The lock is held.
func (f *Fleet) startInitial(w *workload) {
	if w.settled { // it came before Start
		return
	}
	w.settled = true
	switch {
	case w.f.DebugURL != "":
		w.wanted = 1
		r := newReplica(w.f.Name+"-debug", 0)
		w.replicas[0] = r
		f.replicas.Go(func() { f.runDebug(w, r) })
		f.publish(w)
	case len(w.f.Spec.DependsOn) > 0: // the scaler starts it, once its dependencies are ready
	case f.o.Paused != nil && f.o.Paused(w.f.Name): // the scaler starts it, once it is resumed
	case w.f.Spec.ReplicasMin > 0:
		f.setWanted(w, w.f.Spec.ReplicasMin, nil)
	}
}

// Scale sets the number of replicas under an epoch and a revision.
func (f *Fleet) Scale(s wire.LocalScale) (wire.LocalScaled, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[s.Function]
	if w != nil && f.stopping {
		return f.ledger.Scaled(s.Function), fmt.Errorf("scaling %s: %w", s.Function, localapi.ErrStopping)
	}
	change, err := f.ledger.AdmitScale(s)
	if change {
		f.o.Log.Info("a function is scaled", "fn", s.Function, "from", w.wanted, "to", s.Replicas, "epoch", s.Epoch)
		w.restarting = s.End
		f.setWanted(w, s.Replicas, s.Victims)
	}
	return f.ledger.Scaled(s.Function), err
}

// Wake raises 0 to ReplicasAtStart, at least 1. A function that has replicas already is a success.
func (f *Fleet) Wake(s wire.LocalWake) (wire.LocalScaled, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[s.Function]
	if w != nil && f.stopping {
		return f.ledger.Scaled(s.Function), fmt.Errorf("waking %s: %w", s.Function, localapi.ErrStopping)
	}
	sleeps, err := f.ledger.AdmitWake(s)
	if sleeps {
		n := max(1, w.f.Spec.ReplicasAtStart)
		f.o.Log.Info("a function is woken", "fn", s.Function, "to", n)
		f.setWanted(w, n, nil)
	}
	return f.ledger.Scaled(s.Function), err
}

// setWanted starts the lowest free indexes, or stops the victims first and then the highest. The lock is held.
func (f *Fleet) setWanted(w *workload, n int, victims []string) {
	w.wanted = n
	live := w.live()
	for _, r := range choose(live, len(live)-n, victims) {
		r.requestStop()
	}
	w.replacing = w.replacing || n == 0
	f.startMissing(w)
	f.publish(w)
}

// startMissing starts replicas until the wanted number is reached. The lock is held.
func (f *Fleet) startMissing(w *workload) {
	w.replacing = w.replacing && len(w.replicas) > 0
	if w.replacing || w.removed || f.stopping {
		return
	}
	for index, live := 0, len(w.live()); live < w.wanted; index++ {
		if w.replicas[index] != nil {
			continue // also one that is still stopping: its name is not free yet
		}
		r := newReplica(fmt.Sprintf("fn-%s-%d", w.f.Name, index), index)
		w.replicas[index] = r
		live++
		f.replicas.Go(func() { f.run(w, r) })
	}
}

// live are the replicas that were not told to stop, by index.
func (w *workload) live() []*replica {
	var live []*replica
	for _, r := range w.sorted() {
		if !r.stopping {
			live = append(live, r)
		}
	}
	return live
}

func (w *workload) sorted() []*replica {
	return slices.SortedFunc(maps.Values(w.replicas), func(a, b *replica) int { return a.index - b.index })
}

// choose picks n of live to stop: victims by name first, then from the highest index down.
func choose(live []*replica, n int, victims []string) []*replica {
	var chosen []*replica
	for _, name := range victims {
		for _, r := range live {
			if r.name == name && !slices.Contains(chosen, r) {
				chosen = append(chosen, r)
			}
		}
	}
	for _, r := range slices.Backward(live) {
		if !slices.Contains(chosen, r) {
			chosen = append(chosen, r)
		}
	}
	return chosen[:max(0, min(n, len(chosen)))]
}

// change alters what is told of a replica and publishes its workload. A replica told to stop keeps that state.
func (f *Fleet) change(w *workload, r *replica, alter func(*wire.LocalReplica)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	alter(&r.published)
	r.published.HealthPath = w.f.Health.Path
	if r.published.Health != nil {
		r.published.HealthPath = r.published.Health.Path
	}
	r.shown = true
	if r.stopping {
		r.published.State = wire.LocalStopping
	}
	f.publish(w)
}

// gone forgets a replica whose last process has ended.
func (f *Fleet) gone(w *workload, r *replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(w.replicas, r.index)
	close(r.gone)
	f.startMissing(w)
	f.publish(w)
}

// instance is a new name for one start of one process.
func (f *Fleet) instance(pid int) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.instances++
	return fmt.Sprintf("%d-%d", f.instances, pid)
}

// SetComponent tells watchers about one of our own processes.
func (f *Fleet) SetComponent(p wire.LocalComponent) { f.ledger.PublishComponent(p) }

// Status lists everything.
func (f *Fleet) Status() ([]wire.LocalComponent, []wire.LocalWorkload) {
	f.mu.Lock()
	defer f.mu.Unlock()
	workloads := make([]wire.LocalWorkload, 0, len(f.order))
	for _, name := range f.order {
		workloads = append(workloads, f.workload(f.workloads[name]))
	}
	for _, w := range f.leaving {
		workloads = append(workloads, f.workload(w))
	}
	return f.ledger.Components(), workloads
}

func (f *Fleet) workload(w *workload) wire.LocalWorkload {
	out := wire.LocalWorkload{
		Name: w.f.Name, Namespace: f.o.Namespace, Annotations: w.f.Annotations,
		Wanted: w.wanted, Revision: w.revision, Fixed: w.f.DebugURL != "", Replicas: []wire.LocalReplica{},
		Restarting: w.restarting && w.wanted == 0,
	}
	for _, r := range w.sorted() {
		if r.shown {
			out.Replicas = append(out.Replicas, r.published)
		}
	}
	return out
}
