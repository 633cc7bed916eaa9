// Package dockeragent implements the Docker agent, the server behind `scaler docker-driver`. It runs
// functions and jobs in containers, and is the only part of SlimFaas that talks to the engine (Docker or
// Podman). Scalers use it through the same API as the local supervisor, bin/local (ADR 33).
//
// A function's originals are the containers that its user created. The agent starts and stops them, but never
// creates or removes them. The first original is the primary, whose labels configure the function. For more
// replicas, the agent creates clones of the primary. The ledger is the state that the agent publishes to
// scalers.
//
// Package plan decides what to do with a function's containers. This package observes the engine, executes
// the decisions and publishes the result.
package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/ledger"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	defaultNamespace = "default"
	// maxConcurrentRequests limits concurrent mutating requests to the engine, which gets no faster with
	// more.
	maxConcurrentRequests = 16
)

// Options configures a Driver. Only Log is required.
type Options struct {
	// Host is the engine's address, as in DOCKER_HOST. It defaults to that variable, and then to the standard socket.
	Host string
	// Namespace selects containers by their SlimFaas/Namespace label. It defaults to "default".
	Namespace string
	// Networks are those that the edges are on, in order of preference. The default is the networks of the agent's
	// own container, or all networks outside a container.
	Networks []string
	// StateDir holds the socket and the state files. If it is empty, no state is saved.
	StateDir string
	// Jobs are the configured jobs, in addition to those defined by containers.
	Jobs job.Configurations
	Log  *slog.Logger
}

// Driver runs the functions of one engine. It implements localapi.Backend.
type Driver struct {
	opts         Options
	engine       *engine
	ledger       *ledger.Functions // written only under mu
	runs         *runManager
	networks     []string      // networks shared with the edges; nil means all
	project      string        // the agent's own Compose project, if any
	selfID       string        // ID of the agent's own container, if any
	initialSync  chan struct{} // closed after the first full sync
	work         sync.WaitGroup
	requestSlots chan struct{} // semaphore for mutating engine requests
	checkSlots   chan struct{} // semaphore for health checks

	mu              sync.Mutex // guards the fields below; never held while blocking
	rootCtx         context.Context
	synced          bool // the first full sync is complete
	disconnected    bool // the engine is unreachable, so no actions are started
	stopping        bool
	stops           stopHistory
	workloads       map[workloadKey]*workload
	byContainer     map[string]*workload // by container ID
	byName          map[string]*workload // the active workload for each function name
	refreshLocks    map[string]*refreshLock
	dependents      map[string]dependent  // by container ID
	restoredCauses  map[string]plan.Cause // exit causes loaded from the state file, by container ID
	savedCauses     map[string]plan.Cause // exit causes last written to the state file
	savedStartTimes map[string]time.Time  // start times of servers in the state file, by container ID
}

// workloadKey identifies a workload. Two Compose projects may use the same function name.
type workloadKey struct{ project, name string }

// workload holds one function's containers and the plan for them.
type workload struct {
	workloadKey
	plan       plan.Function
	containers map[string]*containerInfo
	readiness  map[string]*readiness
	timer      *time.Timer
	reported   string // problems and warnings last logged
}

// New returns a Driver. It does not contact the engine until Run or Serve is called.
func New(o Options) (*Driver, error) {
	o.Namespace = cmp.Or(o.Namespace, defaultNamespace)
	engine, err := newEngine(o.Host)
	if err != nil {
		return nil, err
	}
	// Scalers remember revisions across a restart of the agent, so a revision must never be reused.
	lastRevision := uint64(time.Now().UnixMicro()) //nolint:gosec // positive until the year 294247
	d := &Driver{
		opts: o, engine: engine, ledger: ledger.NewFunctions(o.Log, lastRevision), initialSync: make(chan struct{}),
		requestSlots: make(chan struct{}, maxConcurrentRequests), checkSlots: make(chan struct{}, maxConcurrentChecks),
		disconnected: true,
		stops:        stopHistory{},
		dependents:   map[string]dependent{},
		workloads:    map[workloadKey]*workload{}, byContainer: map[string]*workload{}, byName: map[string]*workload{},
		refreshLocks: map[string]*refreshLock{},
	}
	d.runs = newRunManager(o, engine, func() (string, []string) {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.project, d.networks
	})
	d.runs.functionDependencies = func(ctx context.Context, project, label string) []string {
		select {
		case <-d.initialSync: // no function is known before the first sync
		case <-ctx.Done():
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.functionDependencies(project, label)
	}
	return d, nil
}

// Scale implements localapi.Backend.
func (d *Driver) Scale(s wire.LocalScale) (wire.LocalScaled, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := d.findScalable(s.Function)
	before := d.ledger.Scaled(s.Function)
	if err != nil {
		return before, fmt.Errorf("scaling %q: %w", s.Function, err)
	}
	change, err := d.ledger.AdmitScale(s)
	if change {
		d.opts.Log.Info("scaling function",
			"fn", s.Function, "from", before.Wanted, "to", s.Replicas, "epoch", s.Epoch)
		w.plan.Scale(time.Now(), s.Replicas, s.Victims)
		if s.End {
			w.plan.ForceStop()
		}
		d.reconcile(w)
	}
	return d.ledger.Scaled(s.Function), err
}

// Wake implements localapi.Backend.
func (d *Driver) Wake(s wire.LocalWake) (wire.LocalScaled, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := d.findScalable(s.Function)
	before := d.ledger.Scaled(s.Function)
	if err != nil {
		return before, fmt.Errorf("waking %q: %w", s.Function, err)
	}
	if sleeps, err := d.ledger.AdmitWake(s); !sleeps {
		return before, err
	}
	n := w.replicasAtStart()
	d.opts.Log.Info("waking function", "fn", s.Function, "to", n)
	w.plan.Scale(time.Now(), n, nil)
	d.reconcile(w)
	after := d.ledger.Scaled(s.Function)
	if after.Wanted > 0 {
		return after, nil
	}
	why := "compose is replacing its container at this moment"
	if w.plan.Finished() {
		why = "it has finished with exit code 0; if it is a server, add to its service: restart: unless-stopped"
	}
	return after, fmt.Errorf("waking %s: %w: %s", s.Function, localapi.ErrInvalid, why)
}

// findScalable returns the named workload, and an error if it cannot be scaled now. The caller holds d.mu.
func (d *Driver) findScalable(name string) (*workload, error) {
	w := d.byName[name]
	switch {
	case w == nil || w.plan.Orphaned():
		return nil, localapi.ErrUnknown
	case d.stopping:
		return w, localapi.ErrStopping
	case d.disconnected:
		return w, fmt.Errorf("%w: the Docker engine does not answer", localapi.ErrStopping)
	}
	if problems := w.problems(); len(problems) > 0 {
		return w, fmt.Errorf("%w: %s", localapi.ErrInvalid, problems[0])
	}
	return w, nil
}

// replicasAtStart returns how many replicas the function gets when it wakes.
func (w *workload) replicasAtStart() int {
	spec, _ := function.Parse(w.name, w.annotations())
	return max(1, spec.ReplicasAtStart, spec.ReplicasMin)
}

// reconcile starts the actions that w's plan calls for, schedules the next pass, and publishes w. The caller
// holds d.mu.
func (d *Driver) reconcile(w *workload) {
	if w.timer != nil {
		w.timer.Stop()
	}
	if w.plan.Empty() {
		d.removeWorkload(w)
		return
	}
	w.plan.Podman = d.engine.podman.Load()
	if primary := w.primaryContainer(); primary != nil {
		w.plan.Pauses = primary.sleepsPaused()
		w.plan.UnclonableReason = primary.unclonableReason()
		w.plan.Hash = primary.cloneSpec("", 0).options.Config.Labels[labelHash]
	}
	if !d.disconnected && !d.stopping && d.synced && d.byName[w.name] == w && len(w.problems()) == 0 {
		actions, next := w.plan.Act(time.Now())
		for _, a := range actions {
			d.startAction(w, a)
		}
		if !next.IsZero() {
			w.timer = time.AfterFunc(time.Until(next), func() {
				d.mu.Lock()
				defer d.mu.Unlock()
				if d.workloads[w.workloadKey] == w {
					d.reconcile(w)
				}
			})
		}
	}
	d.publishWorkload(w)
}

// startAction executes an action in the background, and reconciles w when it is done. The caller holds d.mu.
func (d *Driver) startAction(w *workload, a plan.Action) {
	var spec *containerSpec
	target := w.containers[a.ID]
	if a.Kind == plan.Clone {
		primary := w.primaryContainer()
		if primary == nil {
			w.plan.Done(time.Now(), a, "there is no container to make it from")
			return
		}
		spec = primary.cloneSpec(w.plan.CloneName(a.Number), a.Number)
	}
	ctx := d.rootCtx
	d.work.Go(func() {
		select {
		case d.requestSlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		id, err := d.executeAction(ctx, a, target, spec)
		<-d.requestSlots
		if ctx.Err() != nil {
			return
		}
		log := d.opts.Log.With("fn", w.name, "container", shortID(cmp.Or(id, a.ID)), "took", time.Since(began))
		failure := ""
		if err != nil {
			failure = fmt.Sprintf("the engine would not %v it: %v", a.Kind, err)
			log.Warn("container action failed", "action", a.Kind.String(), "err", err)
		} else {
			log.Info("container action completed", "action", a.Kind.String())
		}
		done := func() { w.plan.Done(time.Now(), a, failure) }
		if id != "" {
			d.refreshContainer(ctx, id, false, done)
			return
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		done()
		d.reconcile(w)
	})
}

// executeAction sends one action to the engine, and returns the ID of the affected container.
func (d *Driver) executeAction(
	ctx context.Context, a plan.Action, target *containerInfo, spec *containerSpec,
) (id string, err error) {
	if a.Kind == plan.Clone {
		return d.engine.createContainer(ctx, spec)
	}
	// As a last safeguard, touch only containers of functions, and remove only clones.
	if target == nil || !isFunction(target.labels) || a.Kind == plan.Remove && !target.plan.Clone {
		return a.ID, errors.New("the container is not managed by SlimFaas")
	}
	switch a.Kind {
	case plan.Start:
		return a.ID, d.engine.startContainer(ctx, a.ID)
	case plan.Stop:
		return a.ID, d.engine.stopContainer(ctx, a.ID, target.inspected.Config)
	case plan.Kill:
		return a.ID, d.engine.killContainer(ctx, a.ID)
	case plan.Pause:
		return a.ID, d.engine.pauseContainer(ctx, a.ID)
	case plan.Unpause:
		return a.ID, d.engine.unpauseContainer(ctx, a.ID)
	case plan.Remove:
		return a.ID, d.engine.removeContainer(ctx, a.ID)
	case plan.Clone:
	}
	return a.ID, errors.New("no such action")
}

// primaryContainer returns the first of the user's containers, whose labels configure the function, or nil.
func (w *workload) primaryContainer() *containerInfo {
	var primary *containerInfo
	for _, info := range w.containers {
		if info.plan.Clone || info.plan.Status == plan.Removing {
			continue
		}
		if primary == nil || precedes(info, primary) {
			primary = info
		}
	}
	return primary
}

// precedes reports whether a is a better primary container than b.
func precedes(a, b *containerInfo) bool {
	if a.plan.Replacing != b.plan.Replacing {
		return !a.plan.Replacing
	}
	if a.plan.Number != b.plan.Number {
		return a.plan.Number < b.plan.Number
	}
	return a.created.After(b.created) // of two with the same number, prefer the newer
}

// annotations returns the SlimFaas/ labels of the primary container, which serve as the function's annotations.
func (w *workload) annotations() map[string]string {
	annotations := map[string]string{}
	if primary := w.primaryContainer(); primary != nil {
		for name, value := range primary.labels {
			if strings.HasPrefix(strings.ToLower(name), "slimfaas/") {
				annotations[name] = value
			}
		}
		annotations[function.AnnotationFunction] = "true"
	}
	return annotations
}

// addComposeDependencies derives SlimFaas/DependsOn from Compose's depends_on, unless the user has set it.
// Services that are not functions are omitted, because they always run. The caller holds d.mu.
func (d *Driver) addComposeDependencies(w *workload, annotations map[string]string) {
	for name := range annotations {
		if strings.EqualFold(name, function.AnnotationDependsOn) {
			return
		}
	}
	primary := w.primaryContainer()
	if primary == nil {
		return
	}
	names := slices.DeleteFunc(d.functionDependencies(w.project, primary.labels[composeDepends]), func(name string) bool {
		return name == w.name
	})
	if len(names) > 0 {
		annotations[function.AnnotationDependsOn] = strings.Join(names, ",")
	}
}

// functionDependencies returns the functions of a Compose project that the value of a depends_on label names.
// The caller holds d.mu.
func (d *Driver) functionDependencies(project, label string) (names []string) {
	for entry := range strings.SplitSeq(label, ",") {
		service, _, _ := strings.Cut(entry, ":")
		for _, other := range d.workloads {
			if primary := other.primaryContainer(); service != "" && primary != nil && other.project == project &&
				primary.labels[composeService] == service {
				names = append(names, other.name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// republishProject publishes the other functions and the jobs of w's Compose project again after w was added
// or removed, because they may depend on it. The caller holds d.mu.
func (d *Driver) republishProject(w *workload) {
	if w.project == "" || !d.synced {
		return
	}
	for _, other := range d.workloads {
		if other != w && other.project == w.project {
			d.publishWorkload(other)
		}
	}
	d.runs.functionsChanged.Send()
}

// problems returns the reasons why the primary container cannot run as a function.
func (w *workload) problems() []string {
	if primary := w.primaryContainer(); primary != nil {
		return primary.problems
	}
	return nil
}

// removeWorkload deletes a workload that has no containers left. The caller holds d.mu.
func (d *Driver) removeWorkload(w *workload) {
	delete(d.workloads, w.workloadKey)
	d.republishProject(w)
	if d.byName[w.name] != w {
		return
	}
	d.ledger.Delete(w.name)
	delete(d.byName, w.name)
	d.resolveNameConflict(w.name)
}

// resolveNameConflict chooses the active workload for a function name, unless there already is one. It
// prefers the agent's own Compose project, and then the oldest container. The caller holds d.mu.
func (d *Driver) resolveNameConflict(name string) {
	if d.byName[name] != nil {
		return
	}
	candidates := slices.DeleteFunc(slices.Collect(maps.Values(d.workloads)), func(w *workload) bool {
		return w.name != name
	})
	if len(candidates) == 0 {
		return
	}
	winner := slices.MinFunc(candidates, func(a, b *workload) int {
		if mine := a.project == d.project; mine != (b.project == d.project) {
			if mine {
				return -1
			}
			return 1
		}
		return a.oldestCreationTime().Compare(b.oldestCreationTime())
	})
	d.byName[name] = winner
	d.reconcile(winner)
}

func (w *workload) oldestCreationTime() time.Time {
	oldest := time.Now()
	for _, info := range w.containers {
		if info.created.Before(oldest) {
			oldest = info.created
		}
	}
	return oldest
}
