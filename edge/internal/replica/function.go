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
	counters "github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// PacedAnswers is after how many answers a just-woken replica takes calls without a cap.
const PacedAnswers = 10

// Function is one function as this edge may call it. Reading takes no lock: every record makes a new view.
type Function struct {
	name string
	set  *Set
	load *load.Function
	view atomic.Pointer[view]
	turn atomic.Uint32 // rotates among replicas that are equally loaded

	// Calls that have ended on this edge.
	Calls counters.Function
	// Outcomes of the last of them.
	Outcomes counters.Outcomes

	slots gauge // of NumberParallelRequestSync

	mu    sync.Mutex // guards writers of view and the fields below
	lives map[string]*slot
	hints []hint
	ended crashes
	// departed replicas were in a record and are not any more: a hint of one is an old one that was late, and would be believed for
	// wire.ReplicaHintKept. By slotKey, with the time they are forgotten.
	departed map[string]time.Time
}

// view is what one record and the hints of the moment say. Immutable; its slots live on.
type view struct {
	record   *wire.FunctionRecord
	spec     *function.Specification
	replicas []*Replica
	// hopeless is from when on nobody need wait for the function, because it crashes at every start. Zero: it can be
	// expected to start.
	hopeless time.Time
	crashed  bool   // at its last start
	why      string // it did, as far as somebody knows
	course   Course
}

// hint is used until `until`, or until a record of a higher epoch than the one known when it came.
type hint struct {
	replica *wire.Replica
	epoch   uint64
	until   time.Time
}

// Replica is one replica with an address, as one view has it.
type Replica struct {
	Name     string
	Instance string
	Host     string
	Port     int    // the first: calls go there
	Address  string // host:port of it; of a worker: see WorkerAt
	State    wire.ReplicaState
	Probe    *wire.Probe
	Startup  *wire.Probe // asked before Probe; nil: nothing is
	Hinted   bool
	slot     *slot
	until    time.Time // with Hinted: not used after
}

// Values of slot.route.
const (
	routeNever  int32 = iota
	routeProbed       // only after an early probe succeeded
	routeReady
)

// slot is what outlives a view: one replica in one life.
type slot struct {
	load     load.Replica
	slots    gauge // of NumberParallelRequestPerPodSync
	door     door
	route    atomic.Int32
	started  atomic.Bool  // its startup probe has succeeded
	probed   atomic.Bool  // an early probe succeeded
	used     atomic.Bool  // has been usable: pacing is decided once
	wasReady atomic.Bool  // a record said Ready: from then on the orchestrator's word rules
	paced    atomic.Bool  // just woken: NumberParallelRequestPerPod holds
	answers  atomic.Int32 // while paced
	probes   atomic.Int32 // open now
	began    atomic.Int64 // unix nanoseconds when it could first be called
	joined   atomic.Int64 // unix nanoseconds when it came to others; 0: it has its full part of the calls

	refusing     atomic.Int64 // unix nanoseconds since when it refuses every connection; 0: it does not
	refused      atomic.Int64 // unix nanoseconds when it refused the last one
	reached      atomic.Bool  // it has accepted a connection from this edge
	firstTimeout atomic.Int64 // unix nanoseconds when a dial first timed out; 0: none has
	suspect      atomic.Int64 // unix nanoseconds until which others are preferred; 0: it is not suspected
	suspicions   atomic.Int32 // in a row
	broken       atomic.Int32 // calls in a row that broke before an answer

	recorded bool // a record had it; guarded by Function.mu
}

func newFunction(name string, s *Set) *Function {
	f := &Function{name: name, set: s, load: s.loads.Function(name), lives: map[string]*slot{}, departed: map[string]time.Time{}}
	f.view.Store(&view{record: &wire.FunctionRecord{Name: name}, spec: &function.Specification{}})
	return f
}

// Name is the function's key in the table.
func (f *Function) Name() string { return f.name }

// Record is the newest record applied. Do not change it.
func (f *Function) Record() *wire.FunctionRecord { return f.view.Load().record }

// Spec is the specification of Record. Do not change it.
func (f *Function) Spec() *function.Specification { return f.view.Load().spec }

// Awaited are functions that it depends on and that are coming: calls wait for them, whatever its own replicas are.
func (f *Function) Awaited() []string { return f.Record().GetAwaited() }

// Load is the function's counters.
func (f *Function) Load() *load.Function { return f.load }

// Replicas lists those with an address, of the record and of hints, in any state.
func (f *Function) Replicas() []*Replica { return f.view.Load().replicas }

// Ready lists those a call may use now.
func (f *Function) Ready() []*Replica {
	return slices.DeleteFunc(slices.Clone(f.Replicas()), func(r *Replica) bool { return !r.Usable() })
}

// Draining says of every draining replica which version said so and what is still open on it. Read in this order (view,
// then counter) a zero is final: a call counted later finds the replica closed and undoes itself.
func (f *Function) Draining() []*wire.DrainReport {
	v := f.view.Load()
	var all []*wire.DrainReport
	for _, r := range v.replicas {
		if r.State == wire.ReplicaState_REPLICA_STATE_DRAINING {
			all = append(all, &wire.DrainReport{
				Replica: r.Name, Version: v.record.GetVersion(), Open: uint32(max(0, r.slot.load.Open())),
			})
		}
	}
	return all
}

// Busy lists the replicas that have calls and are not draining, those with most first. The scaler takes away one of the others,
// if it has the choice. It has none where there is one replica.
func (f *Function) Busy() []*wire.BusyReplica {
	const most = 100 // names of 253 bytes fit into a message
	v := f.view.Load()
	if len(v.replicas) < 2 {
		return nil
	}
	var all []*wire.BusyReplica
	for _, r := range v.replicas {
		if open := r.slot.load.Open(); open > 0 && r.State != wire.ReplicaState_REPLICA_STATE_DRAINING {
			all = append(all, &wire.BusyReplica{Replica: r.Name, Open: uint32(open)})
		}
	}
	slices.SortStableFunc(all, func(a, b *wire.BusyReplica) int { return cmp.Compare(b.GetOpen(), a.GetOpen()) })
	return all[:min(len(all), most)]
}

// Fails says whether the function does not start: its annotations or whoever runs it forbid it, or its replicas end again and again.
func (f *Function) Fails() bool {
	record := f.Record()
	return len(record.GetProblems()) > 0 || len(record.GetObstacles()) > 0 ||
		slices.ContainsFunc(record.GetReplicas(), func(r *wire.Replica) bool { return Crashes(r.GetDetail()) })
}

// Well says whether the function can be expected to start: nothing forbids it, and its last start did not fail.
func (f *Function) Well() bool { return !f.Fails() && !f.view.Load().crashed }

// Hopeless says whether nobody need wait for the function, because it crashes at every start.
func (f *Function) Hopeless(now time.Time) bool {
	from := f.view.Load().hopeless
	return !from.IsZero() && !now.Before(from)
}

// Crashes says whether a replica with this detail ended and is started again. Kubernetes, Docker and bin/local all have this word for it.
func Crashes(detail string) bool { return strings.Contains(strings.ToLower(detail), "crash") }

// Known is what stands in the way of the function's replicas, as far as whoever runs them and other edges tell: a sentence that begins with
// a blank. Empty: nothing is known. It is not for callers from outside.
func (f *Function) Known() string {
	const most = 3
	record := f.Record()
	all := slices.Clone(record.GetObstacles())
	for _, r := range record.GetReplicas() {
		if text := r.GetDetail(); text != "" && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	if why := f.view.Load().why; why != "" && !slices.ContainsFunc(all, Crashes) {
		all = append(all, why)
	}
	if len(all) == 0 {
		return ""
	}
	return " What is known: " + strings.Join(all[:min(len(all), most)], "; ") + "."
}

// confirmedAfter is how long a replica refuses connections before it is told of: one whose process ends is noticed by then.
const confirmedAfter = time.Second

// Refusing lists the replicas that may be called, by the table, and have refused every connection of this edge for confirmedAfter.
func (f *Function) Refusing() (names []string) {
	for _, r := range f.view.Load().replicas {
		if r.slot.confirmed() && r.slot.usable() {
			names = append(names, r.Name)
		}
	}
	return names
}

// confirmed says whether a replica refused connections over confirmedAfter, none in between having come about.
func (s *slot) confirmed() bool {
	since := s.refusing.Load()
	return since != 0 && s.refused.Load()-since >= int64(confirmedAfter)
}

// apply makes a record the current view. The caller holds Set.mu, which orders records.
func (f *Function) apply(rec *wire.FunctionRecord, spec *function.Specification) {
	f.mu.Lock()
	defer f.mu.Unlock()
	epoch := rec.GetVersion().GetEpoch()
	f.hints = slices.DeleteFunc(f.hints, func(s hint) bool { return epoch > s.epoch || rec.GetDeleted() })
	f.rebuild(rec, spec)
}

func (f *Function) hint(r *wire.Replica, until time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := f.view.Load()
	key := slotKey(r)
	if time.Now().Before(f.departed[key]) {
		return
	}
	f.hints = slices.DeleteFunc(f.hints, func(s hint) bool { return slotKey(s.replica) == key })
	f.hints = append(f.hints, hint{replica: r, epoch: v.record.GetVersion().GetEpoch(), until: until})
	f.rebuild(v.record, v.spec)
}

// dropHint forgets a hint that turned out to be wrong.
func (f *Function) dropHint(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := len(f.hints)
	f.hints = slices.DeleteFunc(f.hints, func(s hint) bool { return slotKey(s.replica) == key })
	if len(f.hints) < before {
		v := f.view.Load()
		f.rebuild(v.record, v.spec)
	}
}

// rebuild makes the view from a record and the hints. Holds f.mu.
func (f *Function) rebuild(rec *wire.FunctionRecord, spec *function.Specification) {
	old := f.view.Load()
	cold := old.record.GetVersion() != nil && !slices.ContainsFunc(old.replicas, (*Replica).Usable)
	next := &view{record: rec, spec: spec, hopeless: f.ended.see(time.Now(), rec), crashed: f.ended.last, why: f.ended.why}
	next.course = old.course.after(rec, time.Now())
	live := map[string]*slot{}
	add := func(r *wire.Replica, from *hint) {
		key := slotKey(r)
		if r.GetWorker() == nil && (r.GetHost() == "" || len(r.GetPorts()) == 0) || live[key] != nil {
			return
		}
		s := f.lives[key]
		if s == nil {
			s = &slot{door: door{free: notify.New()}}
		}
		live[key] = s
		item := &Replica{
			Name: r.GetName(), Instance: r.GetInstance(), Host: r.GetHost(),
			State: r.GetState(), Probe: r.GetProbe(), Startup: r.GetStartup(), slot: s,
		}
		if r.GetWorker() != nil {
			item.Address = workerAddress(r)
		} else {
			item.Port = int(r.GetPorts()[0])
			item.Address = net.JoinHostPort(r.GetHost(), strconv.Itoa(item.Port))
		}
		if from != nil {
			item.Hinted, item.until = true, from.until
		} else {
			s.recorded = true
		}
		s.take(r, cold)
		next.replicas = append(next.replicas, item)
	}
	for _, r := range rec.GetReplicas() {
		add(r, nil)
	}
	now := time.Now()
	f.hints = slices.DeleteFunc(f.hints, func(s hint) bool { return now.After(s.until) || live[slotKey(s.replica)] != nil })
	for i := range f.hints {
		add(f.hints[i].replica, &f.hints[i])
	}
	maps.DeleteFunc(f.departed, func(_ string, until time.Time) bool { return now.After(until) })
	for key, s := range f.lives {
		if live[key] == nil {
			if s.recorded {
				f.departed[key] = now.Add(2 * wire.ReplicaHintKept)
			}
			s.route.Store(routeNever)
			s.load.SetDraining(false)
			if s.load.Open() > 0 {
				live[key] = s // should the replica come back to be drained, its open calls still count
			}
		}
	}
	f.lives = live
	f.view.Store(next) // after the slots are closed: see Draining
}

// take sets what a slot may be used for from its replica's newest state.
func (s *slot) take(r *wire.Replica, cold bool) {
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
	if route == routeReady && !s.used.Swap(true) {
		s.begins(cold)
	}
	s.route.Store(route)
}

// begins to be used: paced where it is the first, with a small part of the calls where there are others.
func (s *slot) begins(first bool) {
	s.began.Store(time.Now().UnixNano())
	if first {
		s.paced.Store(true)
	} else {
		s.joined.Store(time.Now().UnixNano())
	}
}

func (s *slot) usable() bool {
	route := s.route.Load()
	return route == routeReady || route == routeProbed && s.probed.Load()
}

func slotKey(r *wire.Replica) string { return life(r.GetName(), r.GetInstance()) }

// Life tells a replica from another one of its name, before or after it.
func (r *Replica) Life() string { return life(r.Name, r.Instance) }

func life(name, instance string) string { return name + "\x00" + instance }

// Woken says whether there are replicas that may be called, and none of them could be called longer than this time ago.
func (f *Function) Woken(within time.Duration) bool {
	since := time.Now().Add(-within).UnixNano()
	ready := f.Ready()
	return len(ready) > 0 && !slices.ContainsFunc(ready, func(r *Replica) bool { return r.slot.began.Load() < since })
}

// Usable says whether a call may go there now.
func (r *Replica) Usable() bool { return r.slot.usable() && !(r.Hinted && time.Now().After(r.until)) }

// Probable says whether an early probe may decide: it is starting, has never been ready, and no probe has succeeded yet.
func (r *Replica) Probable() bool {
	return r.slot.route.Load() == routeProbed && !r.slot.probed.Load() && r.Asked()
}

// Asked says whether an edge may ask the replica itself.
func (r *Replica) Asked() bool {
	return r.Probe.GetKind() == wire.ProbeKind_PROBE_KIND_HTTP || r.Probe.GetKind() == wire.ProbeKind_PROBE_KIND_TCP
}

// Started says whether its startup probe has succeeded here, or there is none.
func (r *Replica) Started() bool { return r.Startup == nil || r.slot.started.Load() }

// HasStarted says that its startup probe has succeeded.
func (r *Replica) HasStarted() { r.slot.started.Store(true) }

// BeginProbe takes one of the `most` probes that may be open on this replica, and says which of them: 1 when none was. 0: all are taken.
// End it with EndProbe.
func (r *Replica) BeginProbe(most int32) (nth int32) {
	nth = r.slot.probes.Add(1)
	if nth > most {
		r.slot.probes.Add(-1)
		return 0
	}
	return nth
}

// EndProbe says how a probe ended. The first success lets the replica be used, paced, and wakes those who wait.
func (r *Replica) EndProbe(f *Function, ok bool) {
	r.slot.probes.Add(-1)
	if !ok {
		return
	}
	if !r.slot.used.Swap(true) {
		r.slot.begins(!slices.ContainsFunc(f.Replicas(), (*Replica).Usable))
	}
	if !r.slot.probed.Swap(true) {
		f.set.woken(f)
	}
}
