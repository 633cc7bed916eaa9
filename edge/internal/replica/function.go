package replica

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// WarmupResponses is the number of responses after which a newly woken replica is no longer limited to
// NumberParallelRequestPerPod open calls.
const WarmupResponses = 10

// Function is this edge's view of one function and its replicas. Reads take no lock, because each record
// replaces the view atomically.
type Function struct {
	name       string
	set        *Set
	load       *load.Function
	view       atomic.Pointer[view]
	roundRobin atomic.Uint32 // rotates among replicas that are equally loaded

	// Calls counts the calls that have ended on this edge.
	Calls counters.Function
	// Outcomes remembers how the most recent calls ended.
	Outcomes counters.Outcomes

	slots slotPool // for NumberParallelRequestSync

	mu sync.Mutex // guards writers of view and the fields below
	// states is keyed by incarnationKey.
	states  map[string]*replicaState
	hints   []hint
	crashes crashTracker
	// departed holds replicas that were dropped from the record, by incarnationKey, with each entry's expiry.
	// A late hint for one of them must be ignored, or it would be used for wire.ReplicaHintKept.
	departed map[string]time.Time
}

// view is an immutable snapshot built from one record and the current hints.
type view struct {
	record   *wire.FunctionRecord
	spec     *function.Specification
	replicas []*Replica
	// crashLoopFrom is the time from which the function counts as being in a crash loop, or zero.
	crashLoopFrom    time.Time
	lastStartCrashed bool
	crashDetail      string // the orchestrator's description of the last crash
	history          StartHistory
}

// hint is a replica that a scaler announced ahead of the table. It is used until it expires or a record
// arrives with an epoch higher than the one current when the hint was received.
type hint struct {
	replica *wire.Replica
	epoch   uint64
	expiry  time.Time
}

func newFunction(name string, s *Set) *Function {
	f := &Function{
		name: name, set: s, load: s.loads.Function(name), states: map[string]*replicaState{},
		departed: map[string]time.Time{},
	}
	f.view.Store(&view{record: &wire.FunctionRecord{Name: name}, spec: &function.Specification{}})
	return f
}

// Name returns the function's key in the table.
func (f *Function) Name() string { return f.name }

// Record returns the newest record applied. The caller must not modify it.
func (f *Function) Record() *wire.FunctionRecord { return f.view.Load().record }

// Spec returns the specification in Record. The caller must not modify it.
func (f *Function) Spec() *function.Specification { return f.view.Load().spec }

// PendingDependencies returns the dependencies that are still starting. Calls wait for them even if the
// function's own replicas are ready.
func (f *Function) PendingDependencies() []string { return f.Record().GetAwaited() }

// Load returns the function's load counters.
func (f *Function) Load() *load.Function { return f.load }

// Replicas returns the replicas that have an address, from the record and from hints, in any state.
func (f *Function) Replicas() []*Replica { return f.view.Load().replicas }

// Ready returns the replicas that can take a call now.
func (f *Function) Ready() []*Replica {
	return slices.DeleteFunc(slices.Clone(f.Replicas()), func(r *Replica) bool { return !r.Usable() })
}

// Draining returns, for each draining replica, the record's version and the number of open calls. Because the
// view is read before the counter, a zero is final: a call that is counted later finds the replica unusable
// and backs out.
func (f *Function) Draining() []*wire.DrainReport {
	v := f.view.Load()
	var all []*wire.DrainReport
	for _, r := range v.replicas {
		if r.State == wire.ReplicaState_REPLICA_STATE_DRAINING {
			all = append(all, &wire.DrainReport{
				Replica: r.Name, Version: v.record.GetVersion(), Open: uint32(max(0, r.shared.load.Open())),
			})
		}
	}
	return all
}

// Busy returns the replicas that have open calls and are not draining, busiest first, so that the scaler can
// prefer to remove another. It returns nil if there is only one replica, since there is no choice then.
func (f *Function) Busy() []*wire.BusyReplica {
	const maxReplicas = 100 // this many 253-byte names fit in a bus message
	v := f.view.Load()
	if len(v.replicas) < 2 {
		return nil
	}
	var all []*wire.BusyReplica
	for _, r := range v.replicas {
		if open := r.shared.load.Open(); open > 0 && r.State != wire.ReplicaState_REPLICA_STATE_DRAINING {
			all = append(all, &wire.BusyReplica{Replica: r.Name, Open: uint32(open)})
		}
	}
	slices.SortStableFunc(all, func(a, b *wire.BusyReplica) int { return cmp.Compare(b.GetOpen(), a.GetOpen()) })
	return all[:min(len(all), maxReplicas)]
}

// FailsToStart reports whether invalid annotations, the orchestrator or crashing replicas keep the function
// from starting.
func (f *Function) FailsToStart() bool {
	record := f.Record()
	return len(record.GetProblems()) > 0 || len(record.GetObstacles()) > 0 ||
		slices.ContainsFunc(record.GetReplicas(), func(r *wire.Replica) bool { return IsCrashDetail(r.GetDetail()) })
}

// CanStart reports whether the function can be expected to start: nothing prevents it, and its last start did
// not crash.
func (f *Function) CanStart() bool { return !f.FailsToStart() && !f.view.Load().lastStartCrashed }

// InCrashLoop reports whether the function crashes at every start, so that waiting for it is pointless.
func (f *Function) InCrashLoop(now time.Time) bool {
	from := f.view.Load().crashLoopFrom
	return !from.IsZero() && !now.Before(from)
}

// IsCrashDetail reports whether a replica's status detail describes a crash. Kubernetes, Docker and bin/local
// all use the word "crash" for that.
func IsCrashDetail(detail string) bool {
	return strings.Contains(strings.ToLower(detail), "crash")
}

// Diagnosis returns a sentence, with a leading space, on what is known to keep the function's replicas from
// running, or "" if nothing is. It must not be shown to external callers.
func (f *Function) Diagnosis() string {
	const maxDetails = 3
	record := f.Record()
	all := slices.Clone(record.GetObstacles())
	for _, r := range record.GetReplicas() {
		if text := r.GetDetail(); text != "" && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	if detail := f.view.Load().crashDetail; detail != "" && !slices.ContainsFunc(all, IsCrashDetail) {
		all = append(all, detail)
	}
	if len(all) == 0 {
		return ""
	}
	return " What is known: " + strings.Join(all[:min(len(all), maxDetails)], "; ") + "."
}

// confirmDelay is how long dials to a replica must fail before that is reported. By then, the orchestrator
// has noticed a process that merely exited.
const confirmDelay = time.Second

// Refusing returns the usable replicas that have refused every connection from this edge for confirmDelay.
func (f *Function) Refusing() (names []string) {
	for _, r := range f.view.Load().replicas {
		if r.shared.isRefusalConfirmed() && r.shared.isUsable() {
			names = append(names, r.Name)
		}
	}
	return names
}

// applyRecord makes rec the current view. Set.mu must be held, which keeps records in order.
func (f *Function) applyRecord(rec *wire.FunctionRecord, spec *function.Specification) {
	f.mu.Lock()
	defer f.mu.Unlock()
	epoch := rec.GetVersion().GetEpoch()
	f.hints = slices.DeleteFunc(f.hints, func(s hint) bool { return epoch > s.epoch || rec.GetDeleted() })
	f.rebuildView(rec, spec)
}

func (f *Function) addHint(r *wire.Replica, until time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := f.view.Load()
	key := incarnationKeyOf(r)
	if time.Now().Before(f.departed[key]) {
		return
	}
	f.hints = slices.DeleteFunc(f.hints, func(s hint) bool { return incarnationKeyOf(s.replica) == key })
	f.hints = append(f.hints, hint{replica: r, epoch: v.record.GetVersion().GetEpoch(), expiry: until})
	f.rebuildView(v.record, v.spec)
}

// dropHint forgets a hint that turned out to be wrong.
func (f *Function) dropHint(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := len(f.hints)
	f.hints = slices.DeleteFunc(f.hints, func(s hint) bool { return incarnationKeyOf(s.replica) == key })
	if len(f.hints) < before {
		v := f.view.Load()
		f.rebuildView(v.record, v.spec)
	}
}

// rebuildView replaces the view with one built from rec and the hints. f.mu must be held.
func (f *Function) rebuildView(rec *wire.FunctionRecord, spec *function.Specification) {
	old := f.view.Load()
	cold := old.record.GetVersion() != nil && !slices.ContainsFunc(old.replicas, (*Replica).Usable)
	next := &view{
		record: rec, spec: spec, crashLoopFrom: f.crashes.observe(time.Now(), rec),
		lastStartCrashed: f.crashes.lastStartCrashed, crashDetail: f.crashes.lastDetail,
	}
	next.history = old.history.withRecord(rec, time.Now())
	live := map[string]*replicaState{}
	add := func(r *wire.Replica, from *hint) {
		key := incarnationKeyOf(r)
		if r.GetWorker() == nil && (r.GetHost() == "" || len(r.GetPorts()) == 0) || live[key] != nil {
			return
		}
		s := f.states[key]
		if s == nil {
			s = &replicaState{dials: dialLimiter{backlogFreed: notify.New()}}
		}
		live[key] = s
		item := &Replica{
			Name: r.GetName(), Instance: r.GetInstance(), Host: r.GetHost(),
			State: r.GetState(), Probe: r.GetProbe(), Startup: r.GetStartup(), shared: s,
		}
		if r.GetWorker() != nil {
			item.Address = workerAddress(r)
		} else {
			item.Port = int(r.GetPorts()[0])
			item.Address = net.JoinHostPort(r.GetHost(), strconv.Itoa(item.Port))
		}
		if from != nil {
			item.Hinted, item.hintExpiry = true, from.expiry
		} else {
			s.inRecord = true
		}
		s.updateRoute(r, cold)
		next.replicas = append(next.replicas, item)
	}
	for _, r := range rec.GetReplicas() {
		add(r, nil)
	}
	now := time.Now()
	f.hints = slices.DeleteFunc(f.hints, func(s hint) bool {
		return now.After(s.expiry) || live[incarnationKeyOf(s.replica)] != nil
	})
	for i := range f.hints {
		add(f.hints[i].replica, &f.hints[i])
	}
	maps.DeleteFunc(f.departed, func(_ string, until time.Time) bool { return now.After(until) })
	for key, s := range f.states {
		if live[key] == nil {
			if s.inRecord {
				f.departed[key] = now.Add(2 * wire.ReplicaHintKept)
			}
			s.route.Store(routeNever)
			s.load.SetDraining(false)
			if s.load.Open() > 0 {
				live[key] = s // keep counting its open calls in case it reappears as draining
			}
		}
	}
	f.states = live
	f.view.Store(next) // after removed replicas were made unusable; see Draining
}

// WokeWithin reports whether the function has usable replicas and all of them became usable within the
// window.
func (f *Function) WokeWithin(window time.Duration) bool {
	since := time.Now().Add(-window).UnixNano()
	ready := f.Ready()
	return len(ready) > 0 && !slices.ContainsFunc(ready, func(r *Replica) bool {
		return r.shared.usableSince.Load() < since
	})
}
