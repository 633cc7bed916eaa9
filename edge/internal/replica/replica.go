package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Replica is an immutable description of one replica that has an address.
type Replica struct {
	Name       string
	Instance   string
	Host       string
	Port       int    // the replica's first port, which receives the calls
	Address    string // host:port; for a worker, see ParseWorkerAddress
	State      wire.ReplicaState
	Probe      *wire.Probe
	Startup    *wire.Probe // must succeed before Probe is tried; may be nil
	Hinted     bool        // known only from a hint
	shared     *replicaState
	hintExpiry time.Time // set if Hinted
}

// Values of replicaState.route, which determine whether a replica may receive calls.
const (
	routeNever  int32 = iota
	routeProbed       // only after this edge's own probe has succeeded
	routeReady
)

// replicaState is the mutable state of one incarnation of a replica. It is shared by successive views. Times
// are in Unix nanoseconds.
type replicaState struct {
	load            load.Replica
	slots           slotPool // for NumberParallelRequestPerPodSync
	dials           dialLimiter
	route           atomic.Int32
	started         atomic.Bool  // the startup probe has succeeded
	probed          atomic.Bool  // this edge's readiness probe has succeeded
	everUsable      atomic.Bool  // warm-up or slow start is chosen only once
	wasReady        atomic.Bool  // once a record has said Ready, only the orchestrator decides
	warmingUp       atomic.Bool  // newly woken, so limited to NumberParallelRequestPerPod
	warmupResponses atomic.Int32 // counted while warmingUp
	openProbes      atomic.Int32
	usableSince     atomic.Int64
	slowStartSince  atomic.Int64 // 0 once it has its full weight

	refusingSince  atomic.Int64 // start of the current run of refused connections, or 0
	lastRefusal    atomic.Int64
	reached        atomic.Bool  // has accepted a connection from this edge
	firstTimeout   atomic.Int64 // when a dial first timed out, or 0
	suspectedUntil atomic.Int64 // other replicas are preferred until then; 0 if not suspected
	suspicions     atomic.Int32 // consecutive suspicions
	failures       atomic.Int32 // consecutive calls that failed before a response

	inRecord bool // has appeared in a record, not just a hint; guarded by Function.mu
}

// isRefusalConfirmed reports whether the replica has refused connections for confirmDelay without a success
// in between.
func (s *replicaState) isRefusalConfirmed() bool {
	since := s.refusingSince.Load()
	return since != 0 && s.lastRefusal.Load()-since >= int64(confirmDelay)
}

// updateRoute sets whether the replica may receive calls, from its newest state. cold indicates that the
// function had no usable replica before.
func (s *replicaState) updateRoute(r *wire.Replica, cold bool) {
	route := routeNever
	switch r.GetState() {
	case wire.ReplicaState_REPLICA_STATE_READY:
		s.wasReady.Store(true)
		route = routeReady
	case wire.ReplicaState_REPLICA_STATE_STARTING:
		if !r.GetWasReady() && !s.wasReady.Load() {
			route = routeProbed
		}
	}
	s.load.SetDraining(r.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING)
	if route == routeReady && !s.everUsable.Swap(true) {
		s.markUsable(cold)
	}
	s.route.Store(route)
}

// markUsable starts the warm-up if this is the function's first usable replica, and the slow start otherwise.
func (s *replicaState) markUsable(first bool) {
	s.usableSince.Store(time.Now().UnixNano())
	if first {
		s.warmingUp.Store(true)
	} else {
		s.slowStartSince.Store(time.Now().UnixNano())
	}
}

func (s *replicaState) isUsable() bool {
	route := s.route.Load()
	return route == routeReady || route == routeProbed && s.probed.Load()
}

func incarnationKeyOf(r *wire.Replica) string { return incarnationKey(r.GetName(), r.GetInstance()) }

// IncarnationKey returns a key that distinguishes the replica from earlier and later ones with the same name.
func (r *Replica) IncarnationKey() string { return incarnationKey(r.Name, r.Instance) }

func incarnationKey(name, instance string) string { return name + "\x00" + instance }

// Usable reports whether the replica can take a call now.
func (r *Replica) Usable() bool {
	return r.shared.isUsable() && !(r.Hinted && time.Now().After(r.hintExpiry))
}

// NeedsProbe reports whether the edge should probe the replica: it is starting, has never been ready, and has
// not yet passed a probe.
func (r *Replica) NeedsProbe() bool {
	return r.shared.route.Load() == routeProbed && !r.shared.probed.Load() && r.HasDirectProbe()
}

// HasDirectProbe reports whether the replica's probe is one that an edge can run itself (HTTP or TCP).
func (r *Replica) HasDirectProbe() bool {
	return r.Probe.GetKind() == wire.ProbeKind_PROBE_KIND_HTTP || r.Probe.GetKind() == wire.ProbeKind_PROBE_KIND_TCP
}

// PassedStartupProbe reports whether the startup probe has succeeded on this edge, or there is none.
func (r *Replica) PassedStartupProbe() bool { return r.Startup == nil || r.shared.started.Load() }

// MarkStartupProbePassed records that the startup probe has succeeded.
func (r *Replica) MarkStartupProbePassed() { r.shared.started.Store(true) }

// BeginProbe registers a probe and returns how many are now open on the replica. It returns 0 if limit are
// already open. Otherwise EndProbe must be called.
func (r *Replica) BeginProbe(limit int32) (nth int32) {
	nth = r.shared.openProbes.Add(1)
	if nth > limit {
		r.shared.openProbes.Add(-1)
		return 0
	}
	return nth
}

// EndProbe records a probe's result. The first success makes the replica usable and wakes pending requests.
func (r *Replica) EndProbe(f *Function, ok bool) {
	r.shared.openProbes.Add(-1)
	if !ok {
		return
	}
	if !r.shared.everUsable.Swap(true) {
		r.shared.markUsable(!slices.ContainsFunc(f.Replicas(), (*Replica).Usable))
	}
	if !r.shared.probed.Swap(true) {
		f.set.notifyAvailable(f)
	}
}
