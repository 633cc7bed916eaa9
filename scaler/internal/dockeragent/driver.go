package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/agent/agentstate"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/runs"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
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
	// JobProblems says what is ignored of the setting that Jobs come from.
	JobProblems []string
	Log         *slog.Logger
}

// Driver runs the functions of one engine. It implements agentapi.Backend.
type Driver struct {
	opts            Options
	engine          *engine.Client
	publishedState  *agentstate.Functions // what scalers watch; written only under mu
	runs            *runs.Manager
	networks        []string      // networks shared with the edges; nil means all
	ownProject      string        // the agent's own Compose project, if any
	ownContainerID  string        // ID of the agent's own container, if any
	initialSyncDone chan struct{} // closed after the first full sync
	wg              sync.WaitGroup
	requestSlots    chan struct{} // semaphore for mutating engine requests
	readiness       *readiness.Monitor
	networkCache    engine.NetworkCache
	socket          socketMonitor // used only by the goroutine of Run

	mu                  sync.Mutex // guards the fields below; only saving names and owners blocks while it is held
	rootCtx             context.Context
	hasSynced           bool // the first full sync is complete
	engineUnreachable   bool // the engine is unreachable, so no actions are started
	shuttingDown        bool
	stopHistory         stopHistory
	workloads           map[workloadKey]*workload
	workloadByContainer map[string]*workload // by container ID
	workloadByName      map[string]*workload // by function name
	refreshLocks        map[string]*refreshLock
	services            map[string]*serviceContainer // by container ID
	deployments         *compose.Tracker
	renames             renames
	inspectProblems     map[string]string         // by container ID
	lenientJobs         map[string][]string       // by function: the jobs that do not wait for it if it has failed
	cachedGraph         *serviceGraph             // nil if it is outdated
	ambiguousNames      []wire.LocalAmbiguousName // among the services
	execs               map[string]execSession    // by exec ID
	restoredStopCauses  map[string]plan.StopCause // why containers had stopped, by ID, as loaded from the state file
	savedState          []byte                    // as last written to the state file
	savedStartTimes     map[string]time.Time      // start times in the state file, by container ID; see savedState

	jobDependencies map[compose.Key]*derivedDependencies // by job

	names           names.Registry
	savedNames      []names.Entry // as last written to the names file
	hasUnsavedNames bool
	addressBook     addressBook
}

// workloadKey identifies a workload. Two Compose projects may use the same short name.
type workloadKey struct{ project, name string }

// workload holds one function's containers, and the planner that decides which of them should run.
type workload struct {
	workloadKey
	functionName      string // unique, unlike name; empty until the first sync is complete
	role              names.Role
	planner           plan.Function
	containers        map[string]*containerInfo   // by container ID
	readiness         map[string]*readiness.State // by container ID
	otherOpenPorts    []int                       // the latest result of ScanOtherPorts, which outlasts a sleep
	deploymentNeed    compose.Need                // as of the last reconcile
	holdWarning       string                      // likewise; see updateHolds
	reconcileTimer    *time.Timer
	loggedDiagnostics string // problems and warnings last logged

	// claim and refusals are as of the last assignAddresses.
	claim    addressClaim
	refusals map[names.Address]string
}

// New returns a Driver. It does not contact the engine until Run or Serve is called.
func New(o Options) (*Driver, error) {
	o.Namespace = cmp.Or(o.Namespace, label.DefaultNamespace)
	engineClient, err := engine.New(o.Host)
	if err != nil {
		return nil, err
	}
	// Scalers remember the revision (version number) of each function across a restart of the agent. Counting
	// from the current time ensures that no revision is reused.
	lastRevision := uint64(time.Now().UnixMicro()) // positive until the year 294247
	d := &Driver{
		opts:                o,
		engine:              engineClient,
		publishedState:      agentstate.NewFunctions(o.Log, lastRevision),
		initialSyncDone:     make(chan struct{}),
		requestSlots:        make(chan struct{}, engine.MaxConcurrentRequests),
		engineUnreachable:   true,
		stopHistory:         stopHistory{},
		services:            map[string]*serviceContainer{},
		deployments:         compose.NewTracker(compose.Memory{}),
		renames:             renames{},
		inspectProblems:     map[string]string{},
		execs:               map[string]execSession{},
		workloads:           map[workloadKey]*workload{},
		workloadByContainer: map[string]*workload{},
		workloadByName:      map[string]*workload{},
		refreshLocks:        map[string]*refreshLock{},
		names:               names.Registry{},
		jobDependencies:     map[compose.Key]*derivedDependencies{},
		socket:              socketMonitor{log: o.Log},
	}
	if err := d.loadNames(); err != nil {
		return nil, err
	}
	if err := d.loadOwners(); err != nil {
		return nil, err
	}
	d.readiness = readiness.NewMonitor(engineClient, o.Log, &d.mu, &d.wg)
	d.runs = runs.NewManager(runs.Options{
		Engine:    engineClient,
		Agent:     d,
		Log:       o.Log,
		StateDir:  o.StateDir,
		Namespace: o.Namespace,
		Jobs:      o.Jobs,

		JobProblems: o.JobProblems,
	})
	return d, nil
}

// Scale implements agentapi.Backend.
func (d *Driver) Scale(s wire.LocalScale) (wire.LocalScaled, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := d.findScalable(s.Function)
	// ScaleResponse returns the function's current replica count and revision.
	before := d.publishedState.ScaleResponse(s.Function)
	if err != nil {
		return before, fmt.Errorf("scaling %q: %w", s.Function, err)
	}
	if reason := d.noScaleDownReason(w); reason != "" && s.Replicas < before.Wanted {
		return before, fmt.Errorf("scaling %q: %w: %s", s.Function, agentapi.ErrInvalid, reason)
	}
	if s.Replicas > 0 && w.isKeptStopped() {
		return before, fmt.Errorf("scaling %q: %w", s.Function, errKeptStopped)
	}
	shouldApply, err := d.publishedState.AdmitScale(s)
	if shouldApply || (err == nil && s.End) {
		d.opts.Log.Info("scaling function",
			"fn", s.Function, "from", before.Wanted, "to", s.Replicas, "epoch", s.Epoch)
		w.planner.Scale(time.Now(), s.Replicas, s.Victims)
		if s.End { // stop the removed replicas even if the function normally pauses them, or has already
			w.planner.ForceStop()
		}
		d.reconcile(w)
	}
	return d.publishedState.ScaleResponse(s.Function), err
}

// Wake implements agentapi.Backend.
func (d *Driver) Wake(s wire.LocalWake) (wire.LocalScaled, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := d.findScalable(s.Function)
	before := d.publishedState.ScaleResponse(s.Function)
	if err != nil {
		return before, fmt.Errorf("waking %q: %w", s.Function, err)
	}
	if isAsleep, err := d.publishedState.AdmitWake(s); !isAsleep {
		return before, err
	}
	if w.isKeptStopped() {
		return before, fmt.Errorf("waking %q: %w", s.Function, errKeptStopped)
	}
	replicas := w.replicasAtStart()
	d.opts.Log.Info("waking function", "fn", s.Function, "to", replicas)
	w.planner.Scale(time.Now(), replicas, nil)
	d.reconcile(w)
	after := d.publishedState.ScaleResponse(s.Function)
	if after.Wanted > 0 {
		return after, nil
	}
	reason := "Compose is replacing its container"
	if w.planner.HasFinished() && w.planner.IsOneShot {
		reason = "it is a one-shot service that has completed; run it again with docker compose"
	} else if w.planner.HasFinished() && !w.planner.HasPort {
		reason = "it has no port and exited with code 0; if it should keep running, " +
			"add to its service: restart: unless-stopped"
	}
	return after, fmt.Errorf("waking %s: %w: %s", s.Function, agentapi.ErrInvalid, reason)
}

// findScalable returns the named workload, and an error if it cannot be scaled now. The caller holds d.mu.
func (d *Driver) findScalable(name string) (*workload, error) {
	w := d.workloadByName[name]
	switch {
	case w == nil || w.planner.IsOrphaned():
		return nil, agentapi.ErrUnknownFunction
	case d.shuttingDown:
		return w, agentapi.ErrStopping
	case d.engineUnreachable:
		return w, engine.ErrUnreachable
	}
	if problems := w.problems(); len(problems) > 0 {
		return w, fmt.Errorf("%w: %s", agentapi.ErrInvalid, problems[0])
	}
	return w, nil
}

// replicasAtStart returns how many replicas the function gets when it wakes.
func (w *workload) replicasAtStart() int {
	spec, _ := function.Parse(w.name, w.annotations())
	return max(1, spec.ReplicasAtStart, spec.ReplicasMin)
}

// reconcile starts the actions that w's planner calls for, schedules the next pass, and publishes w. The
// caller holds d.mu.
func (d *Driver) reconcile(w *workload) {
	if w.reconcileTimer != nil {
		w.reconcileTimer.Stop()
	}
	if w.planner.IsEmpty() {
		d.removeWorkload(w)
		return
	}
	w.planner.EngineIsPodman = d.engine.IsPodman()
	if primary := w.primaryContainer(); primary != nil {
		w.planner.HasPort = primary.port > 0 || len(primary.exposedPorts) > 0
		w.planner.PausesToSleep = primary.pausesToSleep()
		w.planner.UnclonableReason = primary.unclonableReason()
		if w.hasClone() { // the hash is expensive, and only clones are compared with it
			w.planner.SettingsHash = primary.cloneSpec("", 0).Options.Config.Labels[label.SettingsHash]
		}
	}
	now := time.Now()
	if w.lacksProjectDir() { // nothing must wait for it, neither a request nor an exclusive group
		w.planner.Scale(now, 0, nil)
	}
	deadlines := d.updateHolds(now, w)
	w.deploymentNeed = compose.Need{}
	if !d.engineUnreachable && !d.shuttingDown && d.hasSynced && len(w.problems()) == 0 {
		actions, nextActionAt := w.planner.BeginActions(now)
		for _, a := range actions {
			d.startAction(w, a)
		}
		if primary := w.primaryContainer(); primary != nil && w.planner.DesiredReplicas() > 0 { // a need wakes nothing
			w.deploymentNeed = d.deployments.NeedFor(now, primary.compose.Key)
		}
		deadlines = slices.DeleteFunc(append(deadlines, nextActionAt, w.deploymentNeed.Until), time.Time.IsZero)
		if len(deadlines) > 0 {
			w.reconcileTimer = time.AfterFunc(time.Until(slices.MinFunc(deadlines, time.Time.Compare)), func() {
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
	var spec *engine.ContainerSpec
	target := w.containers[a.ID]
	if a.Kind == plan.CreateClone {
		target = w.primaryContainer()
		if target == nil {
			w.planner.RecordActionResult(time.Now(), a, "there is no container to clone")
			return
		}
		spec = target.cloneSpec(w.planner.CloneName(a.Number), a.Number)
	}
	if a.Kind == plan.Start {
		d.deployments.BeginAgentStart(time.Now(), a.ID)
	}
	if a.Kind == plan.Stop {
		d.deployments.RecordAgentStop(a.ID)
	}
	ctx := d.rootCtx
	d.wg.Go(func() {
		runsTarget := a.Kind == plan.Start || a.Kind == plan.CreateClone
		if runsTarget && !d.confirmStart(ctx, w, a, target) {
			return
		}
		if runsTarget && !d.confirmProjectDir(ctx, w, a, target) {
			return
		}
		select {
		case d.requestSlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		startedAt := time.Now()
		id, err := d.executeAction(ctx, a, target, spec)
		<-d.requestSlots
		if ctx.Err() != nil {
			return
		}
		log := d.opts.Log.With(
			"fn", w.functionName, "container", engine.ShortID(cmp.Or(id, a.ID)), "took", time.Since(startedAt))
		failureText := ""
		if err != nil {
			failureText = fmt.Sprintf("Docker could not %v it: %v", a.Kind, err)
			log.Warn("container action failed", "action", a.Kind.String(), "err", err)
		} else {
			log.Info("container action completed", "action", a.Kind.String())
		}
		recordResult := func() {
			d.deployments.EndAgentStart(a.ID)
			w.planner.RecordActionResult(time.Now(), a, failureText)
		}
		if id != "" {
			d.refreshContainer(ctx, id, false, recordResult)
			return
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		recordResult()
		d.reconcile(w)
	})
}

// executeAction sends one action to the engine, and returns the ID of the affected container.
func (d *Driver) executeAction(
	ctx context.Context, a plan.Action, target *containerInfo, spec *engine.ContainerSpec,
) (id string, err error) {
	if a.Kind == plan.CreateClone {
		id, err = d.engine.CreateContainer(ctx, spec)
		if errdefs.IsNotFound(err) { // its image or a network
			err = fmt.Errorf("%w; %s", err, target.recreateAdvice())
		}
		return id, err
	}
	// As a last safeguard, touch only containers of functions, and remove only clones.
	if target == nil || !function.IsFunction(target.labels) || (a.Kind == plan.Remove && !target.state.IsClone) {
		return a.ID, errors.New("the container is not managed by SlimFaas")
	}
	switch a.Kind {
	case plan.Start:
		return a.ID, target.explainStartError(d.engine.StartContainer(ctx, a.ID))
	case plan.Stop:
		if target.state.Status == plan.Paused { // a frozen process cannot handle its stop signal
			if err := d.engine.UnpauseContainer(ctx, a.ID); err != nil {
				return a.ID, err
			}
		}
		return a.ID, d.engine.StopContainer(ctx, a.ID, target.inspected.Config)
	case plan.Pause:
		return a.ID, d.engine.PauseContainer(ctx, a.ID)
	case plan.Unpause:
		return a.ID, d.engine.UnpauseContainer(ctx, a.ID)
	case plan.Remove:
		return a.ID, d.engine.RemoveContainer(ctx, a.ID)
	case plan.CreateClone:
	}
	return a.ID, errors.New("no such action")
}

// primaryContainer returns the first of the user's containers, whose labels configure the function, or nil.
func (w *workload) primaryContainer() *containerInfo {
	return plan.Primary(maps.Values(w.containers), func(info *containerInfo) *plan.Container { return &info.state })
}

// annotations returns the SlimFaas/ labels of the primary container, which serve as the function's annotations.
func (w *workload) annotations() map[string]string {
	if primary := w.primaryContainer(); primary != nil {
		return primary.annotations()
	}
	return map[string]string{}
}

func (info *containerInfo) annotations() map[string]string {
	annotations := map[string]string{}
	for name, value := range info.labels {
		if function.IsSlimFaasKey(name) {
			annotations[name] = value
		}
	}
	annotations[function.AnnotationFunction] = "true"
	return annotations
}

// problems returns the reasons why the primary container cannot run as a function.
func (w *workload) problems() []string {
	primary := w.primaryContainer()
	switch {
	case primary == nil:
		return nil
	case w.lacksProjectDir(): // the remedies of other problems need the directory
		return []string{engine.MissingDirProblem(primary.missingProjectDir, primary.state.Name)}
	}
	return primary.problems
}

// removeWorkload deletes a workload that has no containers left. The caller holds d.mu.
func (d *Driver) removeWorkload(w *workload) {
	if d.workloads[w.workloadKey] != w { // an action on it has ended after its removal
		return
	}
	delete(d.workloads, w.workloadKey)
	d.recordGone(w.service())
	if d.hasSynced {
		d.assignAddresses()
	}
	d.unpublish(w)
	d.republishAll()
}
