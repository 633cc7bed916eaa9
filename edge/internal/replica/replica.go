package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Replica is an immutable description of one replica that has an address.
type Replica struct {
	Name string
	// Instance distinguishes successive processes (incarnations) with the same Name.
	Instance      string
	Host          string
	Port          int    // the replica's first port, which receives the calls
	Address       string // host:port; for a worker, see ParseWorkerAddress
	State         wire.ReplicaState
	Probe         *wire.Probe // the readiness probe
	StartupProbe  *wire.Probe // must succeed before Probe is tried; may be nil
	IsHinted      bool        // announced by a scaler, but not in the function table yet
	state         *replicaState
	hintExpiresAt time.Time // set if IsHinted
	// hasSharedAddress is true if other processes have the same address, as with a pod on its host's network.
	hasSharedAddress bool
	awaitsRestart    bool // a restart is going to replace it
}

// Values of replicaState.routingMode, which determine whether a replica may receive calls.
const (
	routingDisabled   int32 = iota
	routingAfterProbe       // only after this edge's own probe has succeeded
	routingEnabled
	routingSessionsOnly // see Replica.KeepsSessions
	routingServing      // like routingEnabled, but the replica drains, so new calls are counted apart
)

// replicaState is the mutable state of one incarnation of a replica. Each update of the function table
// creates a new Replica value, and they all point to the same replicaState. Times are in Unix nanoseconds.
type replicaState struct {
	load                 loadreport.Replica
	slots                slotPool // enforces the per-replica limit on sync calls (NumberParallelRequestPerPodSync)
	dialLimiter          dialLimiter
	connections          connectionSet
	admitted             admittedCalls
	unreadySends         unreadySends
	stopNotice           atomic.Pointer[string] // see Lease.StopNotice
	routingMode          atomic.Int32
	nestedCalls          atomic.Int32 // a wire.NestedCalls
	takesEvents          atomic.Bool  // is listed as ready, or drains with wire.Replica.TakesEvents
	passedStartupProbe   atomic.Bool
	passedReadinessProbe atomic.Bool  // as run by this edge
	everUsable           atomic.Bool  // ensures that markUsable runs only once
	wasReady             atomic.Bool  // was ready in the function table; this edge's own probe no longer counts
	isWarmingUp          atomic.Bool  // first replica after a cold start; see warmupDuration
	warmupResponseCount  atomic.Int32 // counted while isWarmingUp
	openProbes           atomic.Int32 // probes by this edge that are in progress
	usableSince          atomic.Int64
	slowStartSince       atomic.Int64 // start of its traffic ramp-up; 0 once that is over

	refusingSince      atomic.Int64 // start of the current series of refused connections, or 0
	lastRefusalAt      atomic.Int64
	everConnected      atomic.Bool  // has accepted a connection from this edge
	firstDialTimeoutAt atomic.Int64 // when a dial first timed out, or 0
	suspectedUntil     atomic.Int64 // avoided as possibly faulty until then; 0 if not suspected
	suspicionCount     atomic.Int32 // consecutive periods of being avoided; each lasts twice as long
	failureCount       atomic.Int32 // consecutive calls that failed before a response
	serverErrorCount   atomic.Int32 // consecutive sync responses with a 5xx status, up to about failureThreshold

	secondaryRefusingSince atomic.Int64 // like refusingSince, for all other ports; see Lease.UsePort

	begunLateCalls, endedLateCalls atomic.Int64 // see Lease.markIfLate

	inRecord bool // listed in the function table, not just hinted; guarded by Function.mu
}

// isRefusalConfirmed reports whether the replica has refused connections for dialFailureConfirmDelay without
// a success in between.
func (s *replicaState) isRefusalConfirmed() bool {
	refusingSince := s.refusingSince.Load()
	return refusingSince != 0 && s.lastRefusalAt.Load()-refusingSince >= int64(dialFailureConfirmDelay)
}

// updateRoutingMode sets whether the replica may receive calls, from its newest state. isColdStart indicates
// that the function had no usable replica before.
func (f *Function) updateRoutingMode(s *replicaState, r *wire.Replica, isColdStart bool) {
	routingMode := routingDisabled
	switch r.GetState() {
	case wire.ReplicaState_REPLICA_STATE_READY:
		s.wasReady.Store(true)
		routingMode = routingEnabled
	case wire.ReplicaState_REPLICA_STATE_STARTING:
		if r.GetWasReady() {
			s.wasReady.Store(true)
		}
		if !s.wasReady.Load() {
			routingMode = routingAfterProbe
		}
	case wire.ReplicaState_REPLICA_STATE_DRAINING:
		if r.GetServes() {
			routingMode = routingServing
		} else if r.GetKeepsSessions() {
			routingMode = routingSessionsOnly
		}
	}
	isDraining := r.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING
	if isDraining != s.load.IsDraining() {
		s.admitted.hasTakenEvent.Store(false)
	}
	s.load.SetDraining(isDraining)
	if routingMode == routingEnabled && !s.everUsable.Swap(true) {
		f.markUsable(s, isColdStart)
	}
	s.nestedCalls.Store(int32(r.GetNestedCalls()))
	s.takesEvents.Store(routingMode == routingEnabled || (isDraining && r.GetTakesEvents()))
	s.routingMode.Store(routingMode)
}

// markUsable limits the traffic of a replica that has just become usable. The function's first replica warms
// up, with a cap on its open calls. Later ones get a slow start, in which their share of calls grows.
func (f *Function) markUsable(s *replicaState, isFirstReplica bool) {
	s.usableSince.Store(time.Now().UnixNano())
	if isFirstReplica {
		f.beginWarmup(s)
	} else {
		s.slowStartSince.Store(time.Now().UnixNano())
	}
}

// StartupGracePeriod is how long after its start a replica's errors are attributed to its startup. Many
// applications register their routes a few seconds after they report healthy.
const StartupGracePeriod = 5 * time.Second

// WasStartingAt reports whether t is within the replica's StartupGracePeriod. A platform may report a replica ready
// before it listens, so the period begins anew with each refused connection.
func (r *Replica) WasStartingAt(t time.Time) bool {
	startedAt := time.Unix(0, max(r.state.usableSince.Load(), r.state.lastRefusalAt.Load()))
	return t.Sub(startedAt) < StartupGracePeriod
}

func (s *replicaState) isUsable() bool {
	routingMode := s.routingMode.Load()
	return routingMode == routingEnabled || routingMode == routingServing ||
		(routingMode == routingAfterProbe && s.passedReadinessProbe.Load())
}

func (s *replicaState) isServing() bool { return s.routingMode.Load() == routingServing }

func incarnationKeyOf(r *wire.Replica) string { return incarnationKey(r.GetName(), r.GetInstance()) }

// IncarnationKey returns a key that distinguishes the replica from earlier and later ones with the same name.
func (r *Replica) IncarnationKey() string { return incarnationKey(r.Name, r.Instance) }

func incarnationKey(name, instance string) string { return name + "\x00" + instance }

// Usable reports whether the replica can take a call now.
func (r *Replica) Usable() bool {
	return r.state.isUsable() && !(r.IsHinted && time.Now().After(r.hintExpiresAt))
}

// NeedsProbe reports whether the edge should probe the replica: it is starting, has never been ready, and has
// not yet passed a probe.
func (r *Replica) NeedsProbe() bool {
	return r.state.routingMode.Load() == routingAfterProbe && !r.state.passedReadinessProbe.Load() && r.HasDirectProbe()
}

// HasDirectProbe reports whether the replica's probe is one that an edge can run itself (HTTP or TCP).
func (r *Replica) HasDirectProbe() bool {
	return r.Probe.GetKind() == wire.ProbeKind_PROBE_KIND_HTTP || r.Probe.GetKind() == wire.ProbeKind_PROBE_KIND_TCP
}

// PassedStartupProbe reports whether the startup probe has succeeded on this edge, or there is none.
func (r *Replica) PassedStartupProbe() bool {
	return r.StartupProbe == nil || r.state.passedStartupProbe.Load()
}

// MarkStartupProbePassed records that the startup probe has succeeded.
func (r *Replica) MarkStartupProbePassed() { r.state.passedStartupProbe.Store(true) }

// BeginProbe registers a probe and returns how many are now open on the replica, after which EndProbe must be
// called. If limit probes are already open, it registers nothing and returns 0.
func (r *Replica) BeginProbe(limit int32) (openProbes int32) {
	openProbes = r.state.openProbes.Add(1)
	if openProbes > limit {
		r.state.openProbes.Add(-1)
		return 0
	}
	return openProbes
}

// EndProbe records a probe's result. The first success makes the replica usable and wakes pending requests.
func (r *Replica) EndProbe(f *Function, passed bool) {
	r.state.openProbes.Add(-1)
	if !passed {
		return
	}
	if !r.state.everUsable.Swap(true) {
		f.markUsable(r.state, !slices.ContainsFunc(f.Replicas(), (*Replica).Usable))
	}
	if !r.state.passedReadinessProbe.Swap(true) {
		f.set.notifyAvailable(f)
	}
}
