// Package readiness decides when a container of the Docker agent can take calls, from the engine's health checks and
// its own probes.
package readiness

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Timing of the probes of a starting container. They are frequent for fastProbePhaseDuration, and slower
// afterwards.
const (
	fastProbeInterval      = 25 * time.Millisecond
	fastProbePhaseDuration = 3 * time.Second
	slowProbeInterval      = 250 * time.Millisecond
	defaultProbeTimeout    = 2 * time.Second
	notReadyReportDelay    = time.Second // most functions are ready by then; later failures are reported

	// assumeReadyAfter is the uptime after which a container that was already running when this process (the
	// Docker agent) started counts as ready without a probe.
	assumeReadyAfter = 10 * time.Second
)

// Monitor holds what the probes of all containers share.
type Monitor struct {
	engine           *engine.Client
	log              *slog.Logger
	mu               sync.Locker
	wg               *sync.WaitGroup
	healthCheckSlots chan struct{} // a semaphore
}

// NewMonitor returns a Monitor whose goroutines belong to wg. The caller's lock mu guards every State, so that a
// function is published with the readiness of one moment.
func NewMonitor(e *engine.Client, log *slog.Logger, mu sync.Locker, wg *sync.WaitGroup) *Monitor {
	return &Monitor{
		engine:           e,
		log:              log,
		mu:               mu,
		wg:               wg,
		healthCheckSlots: make(chan struct{}, maxConcurrentChecks),
	}
}

// Listener learns what the probes of one container find. Its methods are called with the Monitor's lock held.
type Listener interface {
	// OnReady follows the probe that has made it ready.
	OnReady()
	// OnFirstFailure gives the first reason why it is not ready.
	OnFirstFailure(detail string)
	// OnPortsScanned gives a new result of ScanOtherPorts.
	OnPortsScanned(open []int)
	// OnChange follows any other change of its State.
	OnChange()
}

// State is the readiness of a container since its last start. Only this package changes its fields.
type State struct {
	monitor  *Monitor
	listener Listener
	rootCtx  context.Context
	isClosed bool

	InstanceID    string // identifies that start
	IsReady       bool
	WasReady      bool               // it has been ready at some time since that start
	cancelProbing context.CancelFunc // stops the probe or check loop; nil if none is running
	condition     function.Condition // why the last probe failed; set after notReadyReportDelay

	OtherOpenPorts []int // see ScanOtherPorts
	IsPortOverdue  bool  // its only check is a guessed port, and guessedPortTimeout has passed

	isStartWatched bool // watchUnhealthyStart has been called
	isPortOpen     bool // although the container is unhealthy
}

// NewState returns the State for a start of a container. One that ran before the agent started counts as ready, so
// that calls continue while the agent is replaced.
func (m *Monitor) NewState(target *Target, listener Listener, precedesAgent bool) *State {
	return &State{
		monitor:    m,
		listener:   listener,
		InstanceID: target.InstanceID,
		WasReady:   precedesAgent && target.health != healthStarting && time.Since(target.StartedAt) > assumeReadyAfter,
	}
}

// Close ends the probes after the container has restarted or gone. The caller holds the Monitor's lock.
func (r *State) Close() {
	r.isClosed = true
	if r.cancelProbing != nil {
		r.cancelProbing()
	}
}

// Condition says why a running container is not ready, if that is known.
func (r *State) Condition(checks *Checks) function.Condition {
	isLeftToHealthCheck := r.condition.Cause == "" && checks.health != noHealthCheck && checks.Probe == nil
	if r.WasReady || isLeftToHealthCheck {
		return unhealthyCondition(checks.healthDetail())
	}
	return r.condition
}

// Update decides whether a container is ready, and starts or stops probing it. Docker's own health
// check takes precedence once it has passed or failed. Docker runs the first check only after a full
// interval, so until then, or without a health check, the container is ready when the agent's network probe
// or its own execution of the health check command succeeds. The caller holds the Monitor's lock.
func (r *State) Update(rootCtx context.Context, target *Target) {
	r.rootCtx = rootCtx
	running := target.Status == plan.Running
	if target.Status == plan.Paused && target.health != noHealthCheck {
		r.WasReady = false // it must pass its check again
	}
	if running && target.health == unhealthy && !r.isStartWatched && r.mayStillBeStarting(time.Now(), target) {
		r.isStartWatched = true
		r.monitor.wg.Go(func() { r.watchUnhealthyStart(rootCtx, target) })
	}
	switch {
	case !running:
		r.IsReady = false
	case target.health == unhealthy:
		r.IsReady = false
	case target.health == healthy && (r.WasReady || !target.isProbeFromLabel):
		r.IsReady = true
	case target.health == noHealthCheck && (target.Port == 0 || target.Address == ""),
		target.isProbeFromLabel && target.Probe.None:
		r.IsReady = true // there is nothing to probe
	case r.WasReady:
		r.IsReady = true // it was paused, or its health check has not run yet
	case r.cancelProbing == nil && target.Address != "" && target.Probe != nil:
		var ctx context.Context
		ctx, r.cancelProbing = context.WithCancel(rootCtx)
		r.monitor.wg.Go(func() { r.probeUntilReady(ctx, target) })
		return
	case r.cancelProbing == nil && target.health == healthStarting && target.Probe == nil && target.probeEarly &&
		len(target.healthCommand.argv) > 0:
		var ctx context.Context
		ctx, r.cancelProbing = context.WithCancel(rootCtx)
		r.monitor.wg.Go(func() { r.checkUntilReady(ctx, target) })
		return
	}
	r.WasReady = r.WasReady || r.IsReady
	isLeftToEngine := target.health == unhealthy && target.Probe == nil && target.fallbackProbe == nil
	if r.cancelProbing != nil && (r.WasReady || !running || isLeftToEngine) {
		r.cancelProbing()
		r.cancelProbing = nil
	}
}
