// Package replicas runs the functions of a local stack as processes. It starts the desired number of
// replicas, discovers the port of each, checks its health, restarts it after a crash, and publishes its state
// to the scalers.
//
// A fleet is all functions of one stack (a SlimFaas installation on this machine), and a workload is one
// function together with its replicas. The scalers, which are separate processes, decide how many replicas a
// function needs, and the fleet runs them. If the manifest configures no health check, the default path
// /health is tried, and an open port is enough if that path does not exist.
//
// Once a command has served its port itself, an unrelated process that takes the port over gets no calls.
package replicas

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/agent/agentstate"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Options configure a Fleet. All fields except DiscoveryCache, IsPaused, CrashHint, NoRestart and ForceStopCh are
// required.
type Options struct {
	// Namespace is the manifest's name, which is reported as the namespace of every workload.
	Namespace      string
	ProcessManager *process.Manager
	Ports          *ports.Allocator
	Environ        []string                     // the environment that functions inherit
	URL            string                       // SLIMFAAS_URL of trusted functions, where callers are internal
	PublicURL      string                       // SLIMFAAS_URL of untrusted functions
	DiscoveryCache *DiscoveryCache              // ports and health checks seen at earlier starts; may be nil
	IsPaused       func(function string) bool   // whether an operator paused it; nil: none is paused
	CrashHint      func(function string) string // what to add to the reason of a crash, if anything
	NoRestart      bool                         // do not restart a replica that exits
	ForceStopCh    <-chan struct{}              // closing it kills all stopping replicas at once
	Log            *slog.Logger
}

// Fleet runs all functions of one stack. It implements agentapi.Backend, and so serves the scalers' requests.
type Fleet struct {
	opts Options
	// publisher sends workload states to the scalers, and validates their scale and wake requests.
	publisher         *agentstate.Functions
	replicaGoroutines sync.WaitGroup

	mu                 sync.Mutex // guards the fields below; never held while waiting
	workloads          map[string]*workload
	sortedNames        []string
	removedWorkloads   []*workload // removed, but the edges may not know yet; listed only by Status
	ambiguousNames     []string
	lastInstanceNumber int
	stopping           bool
}

// workload is a function and its replicas, which are keyed by index.
type workload struct {
	scaledForRestart bool // the last scale request was part of a restart

	fn              manifest.Function
	configID        string // empty until the function is replaced or its files change
	desiredReplicas int
	// revision is the version number of the state that was published last. It is kept here because Status
	// still lists a function after its removal.
	revision      uint64
	replicas      map[int]*replica
	hardcodedPort int  // the port that every replica binds regardless of PORT; 0 if none is known
	initialized   bool // startInitialReplicas has run
	// waitingForOldReplicas is set while all replicas are shutting down. No new replica starts until they are
	// gone, because it would read the files that they are still writing.
	waitingForOldReplicas bool
	leavingSince          time.Time // when its removal or replacement began, or zero
	isDrained             bool      // see HaltDrained

	portNotice portNotice
	// envFileWarning says why the env file could not be read at the last start, or before the first when it was added.
	envFileWarning string
}

func newWorkload(fn manifest.Function) *workload {
	return &workload{
		fn:             fn,
		replicas:       map[int]*replica{},
		envFileWarning: manifest.UnreadableEnvFileWarning(fn.EnvironmentFile),
	}
}

// replica is one numbered replica of a workload. It runs one process at a time, and starts a new one after a
// crash.
type replica struct {
	name   string
	index  int
	stopCh chan struct{} // closed to request a stop
	done   chan struct{} // closed when its last process has exited
	// drainTimeout is how long open requests may take to finish before the process is stopped. It is set
	// before stopCh is closed.
	drainTimeout time.Duration

	// Guarded by Fleet.mu.
	status          wire.LocalReplica
	process         *process.Process // the most recently started process
	includeInStatus bool             // list it in the workload's status; set once a start was attempted
	stopping        bool
	isForwarded     bool // its port belongs to a process outside its tree, such as a container engine

	// loggedProblem is the last startup problem that was logged. Only the replica's goroutine uses it.
	loggedProblem string
}

func newReplica(name string, index int) *replica {
	return &replica{name: name, index: index, stopCh: make(chan struct{}), done: make(chan struct{})}
}

// requestStop tells the replica to shut down. Fleet.mu is held.
func (r *replica) requestStop() {
	r.stopping = true
	r.status.State = wire.LocalStopping
	r.status.SetCondition(function.Condition{})
	close(r.stopCh)
}

// New returns a Fleet for the functions. Nothing runs until Start is called.
func New(o Options, functions []manifest.Function) *Fleet {
	// The 0 is the initial revision (the counter of published state changes). That is safe because the
	// scalers exit with this program and cannot remember the revisions of an earlier fleet.
	f := &Fleet{opts: o, publisher: agentstate.NewFunctions(o.Log, 0), workloads: map[string]*workload{}}
	for _, fn := range functions {
		f.register(fn)
	}
	return f
}

// register adds and publishes a function without replicas. f.mu must be held, unless f is not shared yet.
func (f *Fleet) register(fn manifest.Function) *workload {
	w := newWorkload(fn)
	f.workloads[fn.Name] = w
	position, _ := slices.BinarySearch(f.sortedNames, fn.Name)
	f.sortedNames = slices.Insert(f.sortedNames, position, fn.Name)
	f.publish(w)
	return w
}

// Start scales every function to its ReplicasMin. A function with a debugUrl in the manifest is run by the
// developer at that URL, so it is only monitored.
func (f *Fleet) Start() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range f.sortedNames {
		f.startInitialReplicas(f.workloads[name])
	}
}

// startInitialReplicas starts the initial replicas of a function, once. f.mu must be held.
func (f *Fleet) startInitialReplicas(w *workload) {
	if w.initialized { // Add was called for it before Start
		return
	}
	w.initialized = true
	minReplicas := w.fn.Spec.At(time.Now()).ReplicasMin
	switch {
	case w.fn.DebugURL != "":
		w.desiredReplicas = 1
		r := newReplica(w.fn.Name+"-debug", 0)
		w.replicas[0] = r
		f.replicaGoroutines.Go(func() { f.monitorDebugReplica(w, r) })
		f.publish(w)
	case len(w.fn.Spec.DependsOn) > 0: // the scaler starts it, once its dependencies are ready
	case f.opts.IsPaused != nil && f.opts.IsPaused(w.fn.Name): // the scaler starts it, once it is resumed
	case w.fn.Spec.Group != nil: // only the scaler knows whose turn it is
	case minReplicas > 0:
		f.setDesiredReplicas(w, minReplicas, nil)
	}
}

// Scale sets the number of replicas. It rejects a request whose epoch is outdated, or that is based on an outdated
// revision of the function's state.
func (f *Fleet) Scale(s wire.LocalScale) (wire.LocalScaled, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[s.Function]
	if w != nil && f.stopping {
		return f.publisher.ScaleResponse(s.Function), fmt.Errorf("scaling %s: %w", s.Function, agentapi.ErrStopping)
	}
	mustScale, err := f.publisher.AdmitScale(s)
	if mustScale {
		f.opts.Log.Info("scaling function", "fn", s.Function, "from", w.desiredReplicas, "to", s.Replicas, "epoch", s.Epoch)
		w.scaledForRestart = s.End // End: the scaler is scaling down in order to restart the function
		f.setDesiredReplicas(w, s.Replicas, s.Victims)
	}
	return f.publisher.ScaleResponse(s.Function), err
}

// Wake scales a function from zero to its active minimum. It succeeds without a change if the function already has
// replicas.
func (f *Fleet) Wake(s wire.LocalWake) (wire.LocalScaled, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[s.Function]
	if w != nil && f.stopping {
		return f.publisher.ScaleResponse(s.Function), fmt.Errorf("waking %s: %w", s.Function, agentapi.ErrStopping)
	}
	mustStart, err := f.publisher.AdmitWake(s)
	if mustStart {
		n := w.fn.Spec.At(time.Now()).ActiveReplicas()
		f.opts.Log.Info("waking function", "fn", s.Function, "to", n)
		f.setDesiredReplicas(w, n, nil)
	}
	return f.publisher.ScaleResponse(s.Function), err
}

// SetAmbiguousNames tells the scalers which names their suggested commands must qualify.
func (f *Fleet) SetAmbiguousNames(names []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	previous := f.ambiguousNames
	f.ambiguousNames = names
	for name, w := range f.workloads {
		if slices.Contains(previous, name) != slices.Contains(names, name) {
			f.publish(w)
		}
	}
}

// IsGroupMember reports whether the named function is in an exclusive group.
func (f *Fleet) IsGroupMember(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[name]
	return w != nil && w.fn.Spec.Group != nil
}

// setDesiredReplicas scales a workload to n replicas. New ones take the lowest free indexes; chooseToStop picks those
// to stop. f.mu must be held.
func (f *Fleet) setDesiredReplicas(w *workload, n int, preferredToStop []string) {
	w.desiredReplicas = n
	active := w.activeReplicas()
	for _, r := range chooseToStop(active, len(active)-n, preferredToStop) {
		r.requestStop()
	}
	w.waitingForOldReplicas = w.waitingForOldReplicas || n == 0
	f.startMissingReplicas(w)
	f.publish(w)
}

// startMissingReplicas starts replicas until the desired number is reached. f.mu must be held.
func (f *Fleet) startMissingReplicas(w *workload) {
	w.waitingForOldReplicas = w.waitingForOldReplicas && len(w.replicas) > 0
	if w.waitingForOldReplicas || !w.leavingSince.IsZero() || f.stopping {
		return
	}
	for index, active := 0, len(w.activeReplicas()); active < w.desiredReplicas; index++ {
		if w.replicas[index] != nil {
			continue // even a stopping replica still occupies its index and name
		}
		r := newReplica(fmt.Sprintf("fn-%s-%d", w.fn.Name, index), index)
		w.replicas[index] = r
		active++
		f.replicaGoroutines.Go(func() { f.runReplica(w, r) })
	}
}

// activeReplicas returns the replicas that were not asked to stop, by index.
func (w *workload) activeReplicas() []*replica {
	var active []*replica
	for _, r := range w.sortedReplicas() {
		if !r.stopping {
			active = append(active, r)
		}
	}
	return active
}

func (w *workload) sortedReplicas() []*replica {
	return slices.SortedFunc(maps.Values(w.replicas), func(a, b *replica) int { return a.index - b.index })
}

// chooseToStop picks n of the active replicas: first those named in preferredToStop, then from the highest
// index down.
func chooseToStop(active []*replica, n int, preferredToStop []string) []*replica {
	var chosen []*replica
	for _, name := range preferredToStop {
		for _, r := range active {
			if r.name == name && !slices.Contains(chosen, r) {
				chosen = append(chosen, r)
			}
		}
	}
	for _, r := range slices.Backward(active) {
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
	update(&r.status)
	r.status.HealthPath = w.fn.Health.Path
	if r.status.ReadinessProbe != nil {
		r.status.HealthPath = r.status.ReadinessProbe.Path
	}
	r.includeInStatus = true
	if r.stopping {
		r.status.State = wire.LocalStopping
	}
	f.publish(w)
}

// removeReplica removes a replica whose last process has exited, and starts a replacement if one is needed.
func (f *Fleet) removeReplica(w *workload, r *replica) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(w.replicas, r.index)
	close(r.done)
	f.startMissingReplicas(w)
	f.publish(w)
}

// newInstanceID returns a unique ID for one start of a process.
func (f *Fleet) newInstanceID(pid int) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastInstanceNumber++
	return fmt.Sprintf("%d-%d", f.lastInstanceNumber, pid)
}

// PublishComponent publishes the state of a component: a supervised process that is not a replica, such as an edge.
func (f *Fleet) PublishComponent(p wire.LocalComponent) { f.publisher.PublishComponent(p) }

// Status returns all components and workloads.
func (f *Fleet) Status() ([]wire.LocalComponent, []wire.LocalWorkload) {
	f.mu.Lock()
	defer f.mu.Unlock()
	workloads := make([]wire.LocalWorkload, 0, len(f.sortedNames))
	for _, name := range f.sortedNames {
		workloads = append(workloads, f.describeWorkload(f.workloads[name]))
	}
	for _, w := range f.removedWorkloads {
		workloads = append(workloads, f.describeWorkload(w))
	}
	return f.publisher.Components(), workloads
}

// describeWorkload returns the state of w as the scalers see it. f.mu must be held.
func (f *Fleet) describeWorkload(w *workload) wire.LocalWorkload {
	out := wire.LocalWorkload{
		Name:              w.fn.Name,
		Namespace:         f.opts.Namespace,
		Annotations:       w.fn.Annotations,
		Command:           w.fn.DisplayCommand,
		DesiredReplicas:   w.desiredReplicas,
		Revision:          w.revision,
		ExternallyManaged: w.fn.DebugURL != "",
		Replicas:          []wire.LocalReplica{},
		Restarting:        w.scaledForRestart && w.desiredReplicas == 0,
		ConfigID:          w.configID,
		AddedHost:         w.fn.AddedHost,
		NameIsAmbiguous:   slices.Contains(f.ambiguousNames, w.fn.Name),
	}
	if warning := cmp.Or(w.fn.Refusal, w.envFileWarning); warning != "" {
		out.DriverWarnings = []string{warning}
	}
	for _, r := range w.sortedReplicas() {
		if r.includeInStatus {
			out.Replicas = append(out.Replicas, r.status)
		}
	}
	return out
}
