package orchestratortest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Fake is an in-memory orchestrator. It passes the conformance suite, and can inject delays and failures.
type Fake struct {
	// StartupDelay is how long a replica takes to be ready.
	StartupDelay time.Duration
	// ScaleResponseDelay delays the response to Scale after the change is applied, so that the watch reports
	// it first.
	ScaleResponseDelay time.Duration
	// WakeDelay delays a wake before it is applied.
	WakeDelay time.Duration
	// IgnoreVictims stops the newest replicas instead of those that a scale request names as Victims, like
	// Kubernetes without the pod deletion cost.
	IgnoreVictims bool

	mu              sync.Mutex
	workloads       map[string]*orchestrator.Workload
	componentAlive  map[string]bool
	sinks           map[orchestrator.Sink]chan struct{} // closed to break the watch
	revision        uint64
	instanceCount   int
	highestEpoch    uint64
	scaleDownErr    error
	failHook        func(request string, applied bool) error
	requestLog      []string
	stoppedReplicas []string // replicas that were stopped, in order
}

var _ orchestrator.Orchestrator = (*Fake)(nil)

// NewFake returns an orchestrator without functions.
func NewFake() *Fake {
	return &Fake{
		workloads:      map[string]*orchestrator.Workload{},
		componentAlive: map[string]bool{},
		sinks:          map[orchestrator.Sink]chan struct{}{},
		revision:       1,
	}
}

// AddFunction adds a function, or changes its annotations. SlimFaas/Function is added to them.
func (f *Fake) AddFunction(name string, annotations map[string]string) {
	f.withLock(func() {
		merged := map[string]string{"SlimFaas/Function": "true"}
		maps.Copy(merged, annotations)
		w := f.workloads[name]
		if w == nil {
			w = &orchestrator.Workload{Key: name, Name: name, Namespace: "test", Kind: "Deployment", Revision: f.nextRevision()}
			f.workloads[name] = w
		}
		w.Annotations = merged
		f.publishWorkload(w)
	})
}

// RemoveFunction removes a function with its replicas.
func (f *Fake) RemoveFunction(name string) {
	f.withLock(func() {
		delete(f.workloads, name)
		for sink := range f.sinks {
			sink.WorkloadDeleted(name)
		}
	})
}

// EditWorkload applies edit to a workload and publishes the result.
func (f *Fake) EditWorkload(name string, edit func(*orchestrator.Workload)) {
	f.withLock(func() {
		edit(f.workloads[name])
		f.publishWorkload(f.workloads[name])
	})
}

// SetComponent sets and publishes whether one of SlimFaas's own processes is alive.
func (f *Fake) SetComponent(name string, alive bool) {
	f.withLock(func() {
		f.componentAlive[name] = alive
		for sink := range f.sinks {
			sink.ComponentChanged(orchestrator.Component{Name: name, Alive: alive})
		}
	})
}

// SetFailHook installs a hook whose error makes a request fail. The hook is called before and after the request is
// applied; an error from the second call simulates a lost response.
func (f *Fake) SetFailHook(fail func(request string, applied bool) error) {
	f.withLock(func() { f.failHook = fail })
}

// DenyScaleDowns makes each request that would lower a replica count fail with err, as admission does on Kubernetes.
// A nil err allows them again.
func (f *Fake) DenyScaleDowns(err error) {
	f.withLock(func() { f.scaleDownErr = err })
}

// RequestLog lists the requests that changed something, each with the function, the new replica count and any
// victims: "wake f 1", "scale f 0 [f-0]".
func (f *Fake) RequestLog() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.requestLog)
}

// Get returns a copy of a workload's current state.
func (f *Fake) Get(name string) orchestrator.Workload {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cloneWorkload(f.workloads[name])
}

// InterruptWatches breaks every watch.
func (f *Fake) InterruptWatches() {
	f.withLock(func() {
		for _, interrupted := range f.sinks {
			close(interrupted)
		}
		clear(f.sinks)
	})
}

func (f *Fake) withLock(apply func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	apply()
}

func (f *Fake) nextRevision() orchestrator.Revision {
	f.revision++
	return orchestrator.Revision(strconv.FormatUint(f.revision, 10))
}

func cloneWorkload(w *orchestrator.Workload) orchestrator.Workload {
	copied := *w
	copied.Replicas = slices.Clone(w.Replicas)
	return copied
}

func (f *Fake) publishWorkload(w *orchestrator.Workload) {
	for sink := range f.sinks {
		sink.WorkloadChanged(cloneWorkload(w))
	}
}

var errWatchInterrupted = errors.New("the watch was broken")

// Watch implements orchestrator.Orchestrator.
func (f *Fake) Watch(ctx context.Context, sink orchestrator.Sink) error {
	for {
		interrupted := make(chan struct{})
		f.withLock(func() {
			var workloads []orchestrator.Workload
			for _, w := range f.workloads {
				workloads = append(workloads, cloneWorkload(w))
			}
			var components []orchestrator.Component
			for name, alive := range f.componentAlive {
				components = append(components, orchestrator.Component{Name: name, Alive: alive})
			}
			f.sinks[sink] = interrupted
			sink.Reset(workloads, components)
		})
		select {
		case <-ctx.Done():
			f.withLock(func() { delete(f.sinks, sink) })
			return ctx.Err()
		case <-interrupted:
			sink.WatchLost(errWatchInterrupted)
		}
	}
}

// Wake implements orchestrator.Orchestrator.
func (f *Fake) Wake(
	ctx context.Context, function string, ifRevision orchestrator.Revision, replicasAtStart int,
) (orchestrator.ScaleResult, error) {
	if f.WakeDelay > 0 {
		select {
		case <-time.After(f.WakeDelay):
		case <-ctx.Done():
			return orchestrator.ScaleResult{}, ctx.Err()
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.injectedError("wake "+function, false); err != nil {
		return orchestrator.ScaleResult{}, err
	}
	w := f.workloads[function]
	switch {
	case w == nil:
		return orchestrator.ScaleResult{}, orchestrator.ErrNotFound
	case w.DesiredReplicas > 0:
		return scaleState(w), nil
	case ifRevision != "" && ifRevision != w.Revision:
		return scaleState(w), &orchestrator.ConflictError{Function: function, Current: scaleState(w)}
	}
	f.requestLog = append(f.requestLog, fmt.Sprintf("wake %s %d", function, replicasAtStart))
	f.setReplicas(w, replicasAtStart, nil)
	return scaleState(w), f.injectedError("wake "+function, true)
}

// Scale implements orchestrator.Orchestrator.
func (f *Fake) Scale(ctx context.Context, request orchestrator.ScaleRequest) (orchestrator.ScaleResult, error) {
	scaled, err := f.applyScale(request)
	if f.ScaleResponseDelay > 0 {
		select {
		case <-time.After(f.ScaleResponseDelay):
		case <-ctx.Done():
		}
	}
	return scaled, err
}

func (f *Fake) applyScale(request orchestrator.ScaleRequest) (orchestrator.ScaleResult, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.injectedError("scale "+request.Function, false); err != nil {
		return orchestrator.ScaleResult{}, err
	}
	w := f.workloads[request.Function]
	switch {
	case w == nil:
		return orchestrator.ScaleResult{}, orchestrator.ErrNotFound
	case request.Epoch < f.highestEpoch:
		return scaleState(w), orchestrator.ErrStaleEpoch
	case request.IfRevision != w.Revision:
		return scaleState(w), &orchestrator.ConflictError{Function: request.Function, Current: scaleState(w)}
	case request.Replicas < w.DesiredReplicas && f.scaleDownErr != nil:
		return scaleState(w), f.scaleDownErr
	}
	f.highestEpoch = request.Epoch
	if request.ForceStop && w.HasFrozenReplica {
		w.HasFrozenReplica = false
		f.publishWorkload(w)
	}
	isOldVictim := func(r orchestrator.Replica) bool { return r.IsOldClone && slices.Contains(request.Victims, r.Name) }
	if slices.ContainsFunc(w.Replicas, isOldVictim) {
		w.Replicas = slices.DeleteFunc(slices.Clone(w.Replicas), isOldVictim)
		f.publishWorkload(w)
	}
	if request.Replicas != w.DesiredReplicas {
		f.requestLog = append(f.requestLog,
			fmt.Sprintf("scale %s %d %v", request.Function, request.Replicas, request.Victims))
		f.setReplicas(w, request.Replicas, request.Victims)
	}
	return scaleState(w), f.injectedError("scale "+request.Function, true)
}

func (f *Fake) injectedError(request string, applied bool) error {
	if f.failHook == nil {
		return nil
	}
	return f.failHook(request, applied)
}

func scaleState(w *orchestrator.Workload) orchestrator.ScaleResult {
	return orchestrator.ScaleResult{DesiredReplicas: w.DesiredReplicas, Revision: w.Revision}
}

// setReplicas starts or stops replicas immediately. The caller holds mu.
func (f *Fake) setReplicas(w *orchestrator.Workload, wanted int, victims []string) {
	w.DesiredReplicas, w.Revision = wanted, f.nextRevision()
	for i := range w.Replicas {
		if w.Replicas[i].IsOldClone { // it does not count
			wanted++
		}
	}
	for len(w.Replicas) > wanted {
		i := slices.IndexFunc(w.Replicas, func(r orchestrator.Replica) bool { return slices.Contains(victims, r.Name) })
		if i < 0 || f.IgnoreVictims {
			i = len(w.Replicas) - 1
		}
		f.stoppedReplicas = append(f.stoppedReplicas, w.Replicas[i].Name)
		w.Replicas = slices.Delete(slices.Clone(w.Replicas), i, i+1)
	}
	for n := 0; len(w.Replicas) < wanted; n++ {
		name := fmt.Sprintf("%s-%d", w.Name, n)
		if slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool { return r.Name == name }) {
			continue
		}
		f.instanceCount++
		instance := strconv.Itoa(f.instanceCount)
		w.Replicas = append(w.Replicas, orchestrator.Replica{
			Name:           name,
			Instance:       instance,
			Host:           "127.0.0.1",
			Ports:          []uint32{uint32(40000 + f.instanceCount%20000)},
			Phase:          orchestrator.Starting,
			ReadinessProbe: &function.Health{Path: "/health"},
		})
		time.AfterFunc(f.StartupDelay, func() { f.markReady(w.Name, instance) })
	}
	f.publishWorkload(w)
}

func (f *Fake) markReady(name, instance string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w := f.workloads[name]
	if w == nil {
		return
	}
	for i := range w.Replicas {
		if w.Replicas[i].Instance == instance {
			w.Replicas = slices.Clone(w.Replicas)
			w.Replicas[i].Phase, w.Replicas[i].WasReady = orchestrator.Ready, true
			f.publishWorkload(w)
		}
	}
}
