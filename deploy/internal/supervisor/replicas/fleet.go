// Package replicas runs the functions of a local stack as processes. It starts the wanted number of replicas,
// discovers the port of each, checks its health, restarts it after a crash, and publishes its state to the
// scalers.
//
// A workload is a function together with its replicas. A health check is "guessed" if the manifest specifies
// none: /health is then tried, and an open port is enough if that path does not exist.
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
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/ledger"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options configure a Fleet. All fields except Discovery, Paused, NoRestart and SkipGrace are required.
type Options struct {
	Namespace string
	Host      *process.Host
	Ports     *ports.Range
	Environ   []string                   // the environment that functions inherit
	URL       string                     // the stack's public URL, passed to functions as SLIMFAAS_URL
	Discovery *DiscoveryCache            // nil disables caching
	Paused    func(function string) bool // nil: no function is paused
	NoRestart bool                       // do not restart a replica that exits
	SkipGrace <-chan struct{}            // closing it kills all stopping replicas at once
	Log       *slog.Logger
}

// Fleet runs all functions of one stack. It implements localapi.Backend.
type Fleet struct {
	opts     Options
	ledger   *ledger.Functions
	replicas sync.WaitGroup

	mu        sync.Mutex // guards the fields below; never held while waiting
	workloads map[string]*workload
	order     []string
	leaving   []*workload // removed but still running; listed only by Status
	instances int
	stopping  bool
}

// workload is a function and its replicas.
type workload struct {
	restarting bool // the last scale request was part of a restart

	fn          manifest.Function
	wanted      int
	revision    uint64 // as last published; the status needs the revision after the ledger has forgotten the function
	replicas    map[int]*replica
	fixedPort   int  // the port that every replica binds regardless of PORT; 0 if none is known
	initialized bool // startInitial has run
	// replacing is set while all replicas are shutting down. No new one starts until they are gone, because it would
	// read the files that they are still writing.
	replacing bool
	removed   bool // it is no longer published, although its processes may still run
}

// replica is one slot of a workload. It outlives the processes that fill it, one after another, after
// crashes.
type replica struct {
	name  string
	index int
	stop  chan struct{} // closed to request a stop
	done  chan struct{} // closed when its last process has exited
	// drain is how long open requests may take between stop and the shutdown. It is set before stop is closed.
	drain time.Duration

	// Guarded by Fleet.mu.
	published wire.LocalReplica
	process   *process.Process // the last one that was started
	visible   bool             // published to watchers; set once a start was attempted
	stopping  bool

	// loggedProblem is the last startup problem that was logged. Only the replica's goroutine uses it.
	loggedProblem string
}

func newReplica(name string, index int) *replica {
	return &replica{name: name, index: index, stop: make(chan struct{}), done: make(chan struct{})}
}

// requestStop tells the replica to shut down. Fleet.mu is held.
func (r *replica) requestStop() {
	r.stopping, r.published.State, r.published.Detail = true, wire.LocalStopping, ""
	close(r.stop)
}

// New returns a Fleet for the functions. Nothing runs until Start is called.
func New(o Options, functions []manifest.Function) *Fleet {
	// Scalers end with this program, so no scaler remembers a revision of an earlier fleet.
	f := &Fleet{opts: o, ledger: ledger.NewFunctions(o.Log, 0), workloads: map[string]*workload{}}
	for _, fn := range functions {
		f.register(fn)
	}
	return f
}

// register adds and publishes a function without replicas. f.mu must be held, unless f is not shared yet.
func (f *Fleet) register(fn manifest.Function) *workload {
	w := &workload{fn: fn, replicas: map[int]*replica{}}
	f.workloads[fn.Name] = w
	at, _ := slices.BinarySearch(f.order, fn.Name)
	f.order = slices.Insert(f.order, at, fn.Name)
	f.publish(w)
	return w
}

// Start scales every function to its ReplicasMin, and begins to monitor those that run elsewhere (debugUrl).
func (f *Fleet) Start() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.order {
		f.startInitial(f.workloads[name])
	}
}

// startInitial starts the initial replicas of a function, once. f.mu must be held.
func (f *Fleet) startInitial(w *workload) {
	if w.initialized { // it was added before Start
		return
	}
	w.initialized = true
	switch {
	case w.fn.DebugURL != "":
		w.wanted = 1
		r := newReplica(w.fn.Name+"-debug", 0)
		w.replicas[0] = r
		f.replicas.Go(func() { f.runDebug(w, r) })
		f.publish(w)
	case len(w.fn.Spec.DependsOn) > 0: // the scaler starts it, once its dependencies are ready
	case f.opts.Paused != nil && f.opts.Paused(w.fn.Name): // the scaler starts it, once it is resumed
	case w.fn.Spec.ReplicasMin > 0:
		f.setWanted(w, w.fn.Spec.ReplicasMin, nil)
	}
}

// Scale sets the number of replicas, if the request's epoch and revision are current.
func (f *Fleet) Scale(s wire.LocalScale) (wire.LocalScaled, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[s.Function]
	if w != nil && f.stopping {
		return f.ledger.Scaled(s.Function), fmt.Errorf("scaling %s: %w", s.Function, localapi.ErrStopping)
	}
	change, err := f.ledger.AdmitScale(s)
	if change {
		f.opts.Log.Info("scaling function", "fn", s.Function, "from", w.wanted, "to", s.Replicas, "epoch", s.Epoch)
		w.restarting = s.End
		f.setWanted(w, s.Replicas, s.Victims)
	}
	return f.ledger.Scaled(s.Function), err
}

// Wake scales a function from zero to ReplicasAtStart, or at least 1. It succeeds without a change if the
// function already has replicas.
func (f *Fleet) Wake(s wire.LocalWake) (wire.LocalScaled, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[s.Function]
	if w != nil && f.stopping {
		return f.ledger.Scaled(s.Function), fmt.Errorf("waking %s: %w", s.Function, localapi.ErrStopping)
	}
	asleep, err := f.ledger.AdmitWake(s)
	if asleep {
		n := max(1, w.fn.Spec.ReplicasAtStart)
		f.opts.Log.Info("waking function", "fn", s.Function, "to", n)
		f.setWanted(w, n, nil)
	}
	return f.ledger.Scaled(s.Function), err
}

// setWanted scales a workload to n replicas. New ones take the lowest free indexes; chooseToStop picks those
// to stop. f.mu must be held.
func (f *Fleet) setWanted(w *workload, n int, victims []string) {
	w.wanted = n
	live := w.activeReplicas()
	for _, r := range chooseToStop(live, len(live)-n, victims) {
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
	for index, live := 0, len(w.activeReplicas()); live < w.wanted; index++ {
		if w.replicas[index] != nil {
			continue // also one that is still stopping: its name is not free yet
		}
		r := newReplica(fmt.Sprintf("fn-%s-%d", w.fn.Name, index), index)
		w.replicas[index] = r
		live++
		f.replicas.Go(func() { f.runReplica(w, r) })
	}
}

// activeReplicas returns the replicas that were not asked to stop, by index.
func (w *workload) activeReplicas() []*replica {
	var live []*replica
	for _, r := range w.sortedReplicas() {
		if !r.stopping {
			live = append(live, r)
		}
	}
	return live
}

func (w *workload) sortedReplicas() []*replica {
	return slices.SortedFunc(maps.Values(w.replicas), func(a, b *replica) int { return a.index - b.index })
}

// chooseToStop picks n of live to stop: victims by name first, then from the highest index down.
func chooseToStop(live []*replica, n int, victims []string) []*replica {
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

// updateReplica changes the published state of a replica and publishes its workload. A stopping replica stays
// in the state LocalStopping.
func (f *Fleet) updateReplica(w *workload, r *replica, update func(*wire.LocalReplica)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	update(&r.published)
	r.published.HealthPath = w.fn.Health.Path
	if r.published.Health != nil {
		r.published.HealthPath = r.published.Health.Path
	}
	r.visible = true
	if r.stopping {
		r.published.State = wire.LocalStopping
	}
	f.publish(w)
}

// removeReplica removes a replica whose last process has exited, and starts a replacement if one is needed.
func (f *Fleet) removeReplica(w *workload, r *replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(w.replicas, r.index)
	close(r.done)
	f.startMissing(w)
	f.publish(w)
}

// newInstanceID returns a unique ID for one start of a process.
func (f *Fleet) newInstanceID(pid int) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.instances++
	return fmt.Sprintf("%d-%d", f.instances, pid)
}

// SetComponent publishes the state of a supervised process that is not a replica.
func (f *Fleet) SetComponent(p wire.LocalComponent) { f.ledger.PublishComponent(p) }

// Status returns all components and workloads.
func (f *Fleet) Status() ([]wire.LocalComponent, []wire.LocalWorkload) {
	f.mu.Lock()
	defer f.mu.Unlock()
	workloads := make([]wire.LocalWorkload, 0, len(f.order))
	for _, name := range f.order {
		workloads = append(workloads, f.describeWorkload(f.workloads[name]))
	}
	for _, w := range f.leaving {
		workloads = append(workloads, f.describeWorkload(w))
	}
	return f.ledger.Components(), workloads
}

func (f *Fleet) describeWorkload(w *workload) wire.LocalWorkload {
	out := wire.LocalWorkload{
		Name: w.fn.Name, Namespace: f.opts.Namespace, Annotations: w.fn.Annotations,
		Wanted: w.wanted, Revision: w.revision, Fixed: w.fn.DebugURL != "", Replicas: []wire.LocalReplica{},
		Restarting: w.restarting && w.wanted == 0,
	}
	for _, r := range w.sortedReplicas() {
		if r.visible {
			out.Replicas = append(out.Replicas, r.published)
		}
	}
	return out
}
