package replica

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Function is this edge's state for one function and its replicas. It is built from the function's record
// (its entry in the function table, which the scaler publishes). Reads take no lock, because each record
// replaces the snapshot atomically.
type Function struct {
	name               string
	set                *Set
	operatorWakeUnixMs atomic.Int64 // see NoteOperatorWake
	load               *loadreport.Function
	snapshot           atomic.Pointer[functionSnapshot]
	roundRobinCounter  atomic.Uint32 // rotates among replicas that are equally loaded

	wakingCall, lastCall atomic.Pointer[notedCall] // see NoteCall

	// The last refusals that `slimfaas doctor` reports.
	lastForwardedRefusal, lastOtherAddressRefusal, lastPublisherRefusal atomic.Pointer[refusal]

	// Calls counts the calls that have ended on this edge.
	Calls counters.Function
	// Outcomes remembers how the most recent calls ended.
	Outcomes counters.Outcomes

	slots            slotPool     // enforces the function-wide limit on sync calls (NumberParallelRequestSync)
	nonWakingWaiters atomic.Int64 // see WantSlot

	mu sync.Mutex // guards writers of snapshot and the fields below
	// replicaStates is keyed by incarnationKey.
	replicaStates map[string]*replicaState
	hints         []replicaHint
	crashes       crashTracker
	// removedUntil holds replicas that were dropped from the record, by incarnationKey, with each entry's
	// expiry. A late hint for one of them must be ignored, or the removed replica would get calls until the
	// hint expires.
	removedUntil map[string]time.Time
	// releasePaces is keyed by origin, and lasts for one drain.
	releasePaces map[*Function]*releasePace
}

// functionSnapshot is an immutable snapshot built from one record and the current hints.
type functionSnapshot struct {
	// detailedRecord is the record as the scaler has published it, and record is the result of redactRecord.
	detailedRecord, record *wire.FunctionRecord

	spec     *function.Specification
	replicas []*Replica
	// crashLoopStartsAt is the time from which the function counts as being in a crash loop, or zero.
	crashLoopStartsAt time.Time
	lastStartCrashed  bool
	lastCrash         function.Condition
	history           StartHistory
	grants            portGrants
}

// replicaHint is a replica that a scaler announced directly, ahead of the function table. It is used until it
// expires or a record arrives from a newer leading scaler, which shows as a higher epoch.
type replicaHint struct {
	replica   *wire.Replica
	epoch     uint64
	expiresAt time.Time
}

// emptySnapshot is the snapshot of every function until its first record is applied.
var emptySnapshot = functionSnapshot{spec: &function.Specification{}}

func newFunction(name string, s *Set) *Function {
	f := &Function{
		name:          name,
		set:           s,
		load:          s.loads.Function(name),
		replicaStates: map[string]*replicaState{},
		removedUntil:  map[string]time.Time{},
	}
	f.snapshot.Store(&emptySnapshot)
	return f
}

// Name returns the function's key in the function table.
func (f *Function) Name() string { return f.name }

// Record returns the newest record applied, in which nothing quotes a replica; see DetailedRecord. The caller must not
// modify it.
func (f *Function) Record() *wire.FunctionRecord { return f.snapshot.Load().record }

// Spec returns the specification in Record. The caller must not modify it.
func (f *Function) Spec() *function.Specification { return f.snapshot.Load().spec }

// PendingDependencies returns the dependencies that are still starting (the record's Awaited field). Calls
// wait for them even if the function's own replicas are ready.
func (f *Function) PendingDependencies() []string { return f.Record().GetAwaited() }

// Load returns the function's load counters.
func (f *Function) Load() *loadreport.Function { return f.load }

// Replicas returns the replicas that have an address, from the record and from hints, in any state.
func (f *Function) Replicas() []*Replica { return f.snapshot.Load().replicas }

// UsableReplicas returns the replicas that can take a call now.
func (f *Function) UsableReplicas() []*Replica {
	return slices.DeleteFunc(slices.Clone(f.Replicas()), func(r *Replica) bool { return !r.Usable() })
}

// DrainingReplicas returns, for each draining replica, the record's version and the number of open calls.
// Because the snapshot is read before the counter, a zero is final: a call that is counted later finds the
// replica unusable and backs out. The exception is a replica that still admits calls, which is not stopped.
func (f *Function) DrainingReplicas() []*wire.DrainReport {
	snapshot := f.snapshot.Load()
	var reports []*wire.DrainReport
	for _, r := range snapshot.replicas {
		if r.State == wire.ReplicaState_REPLICA_STATE_DRAINING {
			report := r.state.drainReport()
			report.Replica = r.Name
			report.Version = snapshot.record.GetVersion()
			reports = append(reports, report)
		}
	}
	for _, r := range snapshot.record.GetReplicas() {
		if r.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING && !isCallable(r) {
			reports = append(reports, &wire.DrainReport{Replica: r.GetName(), Version: snapshot.record.GetVersion()})
		}
	}
	return reports
}

// isCallable reports whether the edge has a way to reach r. A background process that listens on no port has none.
func isCallable(r *wire.Replica) bool {
	return r.GetWorker() != nil || (r.GetHost() != "" && len(r.GetPorts()) > 0)
}

// BusyReplicas returns the replicas that have open calls and are not draining, busiest first, so that the scaler can
// prefer to remove another. It returns nil if there is only one replica, since there is no choice then.
func (f *Function) BusyReplicas() []*wire.BusyReplica {
	const maxReplicas = 100 // this many 253-byte names fit in a bus message
	snapshot := f.snapshot.Load()
	if len(snapshot.replicas) < 2 {
		return nil
	}
	var busy []*wire.BusyReplica
	for _, r := range snapshot.replicas {
		if openCalls := r.state.load.OpenCalls(); openCalls > 0 && r.State != wire.ReplicaState_REPLICA_STATE_DRAINING {
			busy = append(busy, &wire.BusyReplica{Replica: r.Name, Open: uint32(openCalls)})
		}
	}
	slices.SortStableFunc(busy, func(a, b *wire.BusyReplica) int { return cmp.Compare(b.GetOpen(), a.GetOpen()) })
	return busy[:min(len(busy), maxReplicas)]
}

// FailsToStart reports whether invalid annotations, the orchestrator or crashing replicas keep the function
// from starting.
func (f *Function) FailsToStart() bool {
	record := f.Record()
	configErrors, startFailures := record.GetProblems(), record.GetObstacles()
	return len(configErrors) > 0 || len(startFailures) > 0 || slices.ContainsFunc(record.GetReplicas(), isBackingOff)
}

// CanStart reports whether the function can be expected to start: nothing prevents it, and its last start did
// not crash.
func (f *Function) CanStart() bool { return !f.FailsToStart() && !f.snapshot.Load().lastStartCrashed }

// InCrashLoop reports whether the function crashes at every start, so that waiting for it is pointless.
func (f *Function) InCrashLoop(now time.Time) bool {
	startsAt := f.snapshot.Load().crashLoopStartsAt
	return !startsAt.IsZero() && !now.Before(startsAt)
}

func isBackingOff(r *wire.Replica) bool { return r.Condition().IsBackingOff() }

// dialFailureConfirmDelay is how long dials to a replica must fail before that is reported. By then, the orchestrator
// has noticed a process that merely exited.
const dialFailureConfirmDelay = time.Second

// RefusingReplicas returns the usable replicas that have refused every connection from this edge for
// dialFailureConfirmDelay.
func (f *Function) RefusingReplicas() (names []string) {
	for _, r := range f.snapshot.Load().replicas {
		if r.state.isRefusalConfirmed() && r.state.isUsable() {
			names = append(names, r.Name)
		}
	}
	return names
}

// applyRecord builds the current snapshot from rec. Set.mu must be held, which keeps records in order.
func (f *Function) applyRecord(rec *wire.FunctionRecord, spec *function.Specification) {
	f.mu.Lock()
	defer f.mu.Unlock()
	epoch := rec.GetVersion().GetEpoch()
	f.hints = slices.DeleteFunc(f.hints, func(h replicaHint) bool { return epoch > h.epoch || rec.GetDeleted() })
	f.rebuildSnapshot(rec, spec)
}

// addHint makes r available until expiresAt, unless a record has recently removed it.
func (f *Function) addHint(r *wire.Replica, expiresAt time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	snapshot := f.snapshot.Load()
	key := incarnationKeyOf(r)
	if time.Now().Before(f.removedUntil[key]) {
		return
	}
	f.hints = slices.DeleteFunc(f.hints, func(h replicaHint) bool { return incarnationKeyOf(h.replica) == key })
	f.hints = append(f.hints, replicaHint{
		replica:   r,
		epoch:     snapshot.record.GetVersion().GetEpoch(),
		expiresAt: expiresAt,
	})
	f.rebuildSnapshot(snapshot.detailedRecord, snapshot.spec)
}

// dropHint removes a hint that turned out to be wrong.
func (f *Function) dropHint(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	hintCount := len(f.hints)
	f.hints = slices.DeleteFunc(f.hints, func(s replicaHint) bool { return incarnationKeyOf(s.replica) == key })
	if len(f.hints) < hintCount {
		snapshot := f.snapshot.Load()
		f.rebuildSnapshot(snapshot.detailedRecord, snapshot.spec)
	}
}

// rebuildSnapshot replaces the snapshot with one built from rec and the hints. f.mu must be held.
func (f *Function) rebuildSnapshot(rec *wire.FunctionRecord, spec *function.Specification) {
	oldSnapshot := f.snapshot.Load()
	isColdStart := oldSnapshot.record.GetVersion() != nil && !slices.ContainsFunc(oldSnapshot.replicas, (*Replica).Usable)
	newSnapshot := &functionSnapshot{
		detailedRecord:    rec,
		record:            redactRecord(rec),
		spec:              spec,
		crashLoopStartsAt: f.crashes.observe(time.Now(), rec),
		lastStartCrashed:  f.crashes.lastStartCrashed,
		lastCrash:         f.crashes.lastCrash,
	}
	newSnapshot.history = oldSnapshot.history.withRecord(rec, time.Now())
	newSnapshot.grants = oldSnapshot.grants
	if rec != oldSnapshot.detailedRecord {
		newSnapshot.grants = newPortGrants(rec, spec)
	}
	newStates := map[string]*replicaState{}
	// addReplica adds r to the new snapshot. sourceHint is nil if r comes from the record.
	addReplica := func(r *wire.Replica, sourceHint *replicaHint) {
		key := incarnationKeyOf(r)
		if !isCallable(r) || newStates[key] != nil {
			return
		}
		state := f.replicaStates[key]
		if state == nil {
			state = &replicaState{dialLimiter: dialLimiter{backlogFreed: notify.NewSignal()}}
		}
		newStates[key] = state
		entry := &Replica{
			Name:             r.GetName(),
			Instance:         r.GetInstance(),
			Host:             r.GetHost(),
			State:            r.GetState(),
			Probe:            r.GetProbe(),
			StartupProbe:     r.GetStartup(),
			state:            state,
			hasSharedAddress: r.GetSharedAddress(),
			awaitsRestart:    r.GetAwaitsRestart(),
		}
		if r.GetWorker() != nil {
			entry.Address = workerAddress(r)
		} else {
			entry.Port = int(r.GetPorts()[0])
			entry.Address = net.JoinHostPort(r.GetHost(), strconv.Itoa(entry.Port))
		}
		if sourceHint != nil {
			entry.IsHinted = true
			entry.hintExpiresAt = sourceHint.expiresAt
		} else {
			state.inRecord = true
		}
		f.updateRoutingMode(state, r, isColdStart)
		state.connections.applyRecord(r, rec.GetYieldsGroup())
		state.keepStopNotice(r)
		newSnapshot.replicas = append(newSnapshot.replicas, entry)
	}
	for _, r := range rec.GetReplicas() {
		addReplica(r, nil)
	}
	now := time.Now()
	f.hints = slices.DeleteFunc(f.hints, func(h replicaHint) bool {
		return now.After(h.expiresAt) || newStates[incarnationKeyOf(h.replica)] != nil
	})
	for i := range f.hints {
		addReplica(f.hints[i].replica, &f.hints[i])
	}
	maps.DeleteFunc(f.removedUntil, func(_ string, expiresAt time.Time) bool { return now.After(expiresAt) })
	for key, state := range f.replicaStates {
		if newStates[key] == nil {
			if state.inRecord {
				f.removedUntil[key] = now.Add(2 * wire.ReplicaHintTTL)
			}
			state.routingMode.Store(routingDisabled)
			state.nestedCalls.Store(0)
			state.takesEvents.Store(false)
			state.load.SetDraining(false)
			if state.load.OpenCalls() > 0 {
				newStates[key] = state // keep counting its open calls in case it reappears as draining
			}
		}
	}
	f.replicaStates = newStates
	f.snapshot.Store(newSnapshot) // after removed replicas were made unusable; see DrainingReplicas
	f.set.reportDeparted(oldSnapshot.replicas, newSnapshot.replicas)
	f.set.reportReady(oldSnapshot.replicas, newSnapshot.replicas)
	if !f.TakesNested() {
		f.releasePaces = nil
	}
}

// WokeWithin reports whether the function has usable replicas and all of them became usable within the
// window.
func (f *Function) WokeWithin(window time.Duration) bool {
	cutoff := time.Now().Add(-window).UnixNano()
	ready := f.UsableReplicas()
	return len(ready) > 0 && !slices.ContainsFunc(ready, func(r *Replica) bool {
		return r.state.usableSince.Load() < cutoff
	})
}
