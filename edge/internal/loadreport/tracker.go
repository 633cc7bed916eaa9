// Package loadreport counts the work in progress on this edge and reports it to the scalers, which scale functions
// by it.
//
// For each function it counts sync calls, open streams, pending requests (those waiting for a replica) and
// deliveries (async attempts and event calls), as well as the total number and duration of calls. It also
// counts the open calls on each replica. Counting takes a few atomic additions, and functions share no lock.
package loadreport

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// Kind classifies a call for counting.
type Kind uint8

const (
	// Sync is a request whose caller waits for the response.
	Sync Kind = iota
	// Delivery is an async attempt or an event call.
	Delivery
	// NonWaking is a request, or an event for a draining replica, that does not keep the function awake. It counts on
	// its replica, which therefore is not stopped during the request, but not as activity of the function.
	NonWaking
	// HealthCheck is a NonWaking request of a monitor or load balancer, which needs no concurrency slot.
	HealthCheck
)

// Tracker holds the counters of every function that this edge has seen in the function table. It is safe for concurrent
// use.
type Tracker struct {
	createdAt      time.Time
	fullReportDue  atomic.Bool
	reporterSignal notify.Signal // wakes the Reporter for an immediate report
	queries        chan query

	mu              sync.Mutex // guards the fields below, and Function.rules; not taken on the hot path
	functions       map[string]*Function
	hasStaleWindows bool

	changedFunctionsMu sync.Mutex  // guards changedFunctions
	changedFunctions   []*Function // functions passed to MarkChanged; saves scanning all of them
}

// NewTracker returns an empty Tracker.
func NewTracker() *Tracker {
	return &Tracker{
		createdAt:      time.Now(),
		reporterSignal: notify.NewSignal(),
		queries:        make(chan query, maxQueries),
		functions:      map[string]*Function{},
	}
}

// Function returns the counters of a function, creating them on first use. name must come from the function
// table, or the map could grow without bound.
func (t *Tracker) Function(name string) *Function {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.functions[name]
	if f == nil {
		f = &Function{name: name, tracker: t}
		t.functions[name] = f
	}
	return f
}

// Remove drops the counters of a function that was removed from the function table. Calls in progress keep
// using the old counters.
func (t *Tracker) Remove(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.functions, name)
	t.hasStaleWindows = true
}

// ActiveCount returns the number of sync calls, deliveries and pending requests over all functions. Unlike
// Replica.OpenCalls, it leaves out NonWaking calls and idle streams.
func (t *Tracker) ActiveCount() int64 {
	var n int64
	for _, f := range t.allFunctions() {
		n += f.syncCalls.Load() + f.deliveries.Load() + f.pending.Load()
	}
	return n
}

func (t *Tracker) allFunctions() []*Function {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]*Function, 0, len(t.functions))
	for _, f := range t.functions {
		all = append(all, f)
	}
	return all
}

// takeChanged returns the functions that are marked as changed, each once, and clears their marks.
func (t *Tracker) takeChanged() []*Function {
	t.changedFunctionsMu.Lock()
	changed := t.changedFunctions
	t.changedFunctions = nil
	t.changedFunctionsMu.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(changed, func(f *Function) bool {
		f.isMarkedChanged.Store(false)
		return t.functions[f.name] != f // removed in the meantime
	})
}

// nowNanos returns the nanoseconds since the tracker was created. It is at least 1, so that 0 can mean never.
func (t *Tracker) nowNanos() int64 { return max(1, int64(time.Since(t.createdAt))) }

func (t *Tracker) nowMicros() uint64 { return uint64(t.nowNanos()) / uint64(time.Microsecond) }

func (t *Tracker) signalReporter() {
	t.reporterSignal.Send()
}

// Function is the load of one function on this edge.
type Function struct {
	name    string
	tracker *Tracker

	// activeCount is syncCalls + pending + deliveries. The function is reported at once when it reaches or
	// leaves 0, unless its traffic is steady.
	activeCount      atomic.Int64
	syncCalls        atomic.Int64 // open sync calls and streams, except NonWaking calls and idle streams
	streams          atomic.Int64 // sync calls whose response has begun but not ended
	standing         atomic.Int64 // streams that are standing connections
	silent           atomic.Int64 // standing connections on which nothing is being sent
	admitted         atomic.Int64 // sync calls that were taken although new calls are held back
	pending          atomic.Int64 // requests waiting for a replica
	deliveries       atomic.Int64 // open async attempts and event calls
	connections      atomic.Int64 // open connections to TCP ports, whether pending, active or idle
	lastActivityAt   atomic.Int64 // nowNanos of the last activity's end; 0 if there was none
	stalledSince     atomic.Int64 // nowNanos when pending last decreased or rose from 0
	syncBusyTime     busyTime
	deliveryBusyTime busyTime
	isMarkedChanged  atomic.Bool // listed in Tracker.changedFunctions

	// These fields decide which calls are left to the periodic report; see minSteadyCalls.
	rules               windowRules
	window              atomic.Int64 // in nanoseconds; there is none unless it is positive
	publishedActivityAt atomic.Int64 // lastActivityAt in the last report, where the window begins
	steadyCalls         atomic.Int64
	isDraining          atomic.Bool
	reportsIdle         atomic.Bool // the scalers may take the function for active, so they must be told when that ends
}

// BeginCall counts a call on a replica, and returns the replica's open calls including this one. Afterwards the
// caller must check again that the replica is usable, and End the call at once if it is not. This order
// guarantees that a draining replica gets no call after it was reported with zero open calls.
func (f *Function) BeginCall(r *Replica, kind Kind) (call Call, openCalls int64) {
	openCalls = r.openCalls.Add(1)
	switch kind {
	case NonWaking, HealthCheck:
		return Call{function: f, replica: r, kind: NonWaking}, openCalls
	case Delivery:
		r.openDeliveries.Add(1)
		f.deliveries.Add(1)
		f.deliveryBusyTime.startedCalls.Add(1)
		f.deliveryBusyTime.beginCall(f.tracker.nowMicros())
	default:
		f.syncCalls.Add(1)
		f.syncBusyTime.startedCalls.Add(1)
		f.syncBusyTime.beginCall(f.tracker.nowMicros())
	}
	f.incActive()
	return Call{function: f, replica: r, kind: kind}, openCalls
}

// AddAdmitted changes the count of sync calls that were taken although new calls are held back.
func (f *Function) AddAdmitted(delta int64) { f.admitted.Add(delta) }

// BeginPending counts a request that waits for a replica. Call the returned function once when the wait ends.
func (f *Function) BeginPending() (end func()) {
	if f.pending.Load() == 0 { // store the time first, so that readers of the count see it
		f.stalledSince.Store(f.tracker.nowNanos())
	}
	f.pending.Add(1)
	f.steadyCalls.Store(0)
	f.incActive()
	f.reportActive()
	return func() {
		f.stalledSince.Store(f.tracker.nowNanos())
		f.pending.Add(-1)
		f.decActive()
	}
}

// BeginConnection counts a connection to a TCP port, for display only. Call the returned function once when it closes.
func (f *Function) BeginConnection() (end func()) {
	f.connections.Add(1)
	return func() { f.connections.Add(-1) }
}

// Connections returns the number of open connections to the function's TCP ports.
func (f *Function) Connections() int64 { return f.connections.Load() }

// Counts is a snapshot of a function's open work: sync calls (SyncCalls), those among them whose response has
// begun (Streams), requests waiting for a replica (Pending), and async attempts and event calls (Deliveries).
// NonWaking calls and idle streams are not counted.
type Counts struct {
	SyncCalls, Streams, Pending, Deliveries int64
	// Standing counts the standing connections among Streams, and Silent the silent ones among those.
	Standing, Silent int64
}

// Counts returns the current counts.
func (f *Function) Counts() Counts {
	return Counts{
		SyncCalls:  f.syncCalls.Load(),
		Streams:    f.streams.Load(),
		Pending:    f.pending.Load(),
		Deliveries: f.deliveries.Load(),
		Standing:   f.standing.Load(),
		Silent:     f.silent.Load(),
	}
}

// ActiveWithin reports whether the function is active now or was within the given window.
func (f *Function) ActiveWithin(window time.Duration) bool {
	lastActivityAt := f.lastActivityAt.Load()
	return f.activeCount.Load() != 0 || (lastActivityAt != 0 && f.tracker.nowNanos()-lastActivityAt < int64(window))
}

// IdleFor returns how long the function has been idle. ok is false while it is active and before its first
// call.
func (f *Function) IdleFor() (idle time.Duration, ok bool) {
	lastActivityAt := f.lastActivityAt.Load()
	if lastActivityAt == 0 || f.activeCount.Load() != 0 {
		return 0, false
	}
	return time.Duration(f.tracker.nowNanos() - lastActivityAt), true
}

// Pending returns the number of requests waiting for a replica.
func (f *Function) Pending() int64 { return f.pending.Load() }

// PendingSince returns since when requests have been waiting without any of them ending its wait, or the zero
// time if none is waiting.
func (f *Function) PendingSince() time.Time {
	if f.pending.Load() == 0 {
		return time.Time{}
	}
	return f.tracker.createdAt.Add(time.Duration(f.stalledSince.Load()))
}

// RecordActivity records activity without a call, such as an explicit wake.
func (f *Function) RecordActivity() { f.lastActivityAt.Store(f.tracker.nowNanos()) }

// MarkChanged requests an immediate report of this function, whether or not its counts have changed.
func (f *Function) MarkChanged() {
	if t := f.tracker; !f.isMarkedChanged.Swap(true) {
		t.changedFunctionsMu.Lock()
		t.changedFunctions = append(t.changedFunctions, f)
		t.changedFunctionsMu.Unlock()
	}
	f.tracker.signalReporter()
}

func (f *Function) incActive() {
	if f.activeCount.Add(1) == 1 && !f.countSteadyCall(f.tracker.nowNanos()) {
		f.reportsIdle.Store(true)
		f.MarkChanged()
	}
}

func (f *Function) decActive() {
	f.lastActivityAt.Store(f.tracker.nowNanos())
	if f.activeCount.Add(-1) == 0 && f.reportsIdle.Swap(false) {
		f.MarkChanged()
	}
}

// Replica counts the open calls on one replica. A restarted replica gets a new counter.
type Replica struct {
	openCalls      atomic.Int64
	openDeliveries atomic.Int64
	isDraining     atomic.Bool
}

// OpenCalls returns the number of calls, streams and deliveries in progress on the replica.
func (r *Replica) OpenCalls() int64 { return r.openCalls.Load() }

// OpenDeliveries returns how many of the open calls are async attempts and event calls.
func (r *Replica) OpenDeliveries() int64 { return r.openDeliveries.Load() }

// SetDraining sets whether the replica is draining, in which case the end of its last call is reported
// immediately.
func (r *Replica) SetDraining(draining bool) { r.isDraining.Store(draining) }

// IsDraining returns what SetDraining has set.
func (r *Replica) IsDraining() bool { return r.isDraining.Load() }

// Call is one counted call. The zero Call counts nothing. Not safe for concurrent use.
type Call struct {
	function *Function
	replica  *Replica
	kind     Kind
	isStream bool
	// isStanding and isSilent are the states that MarkStanding has recorded.
	isStanding, isSilent bool
}

// MarkStreaming records that the response header was sent, or the connection upgraded, and the body is still
// open.
func (c *Call) MarkStreaming() {
	if c.function == nil || c.isStream || c.kind != Sync {
		return
	}
	c.isStream = true
	c.function.streams.Add(1)
}

// MarkStanding records that a stream is a standing connection, and whether it is silent. It still keeps the function
// awake.
func (c *Call) MarkStanding(isSilent bool) {
	isUnchanged := c.isStanding && c.isSilent == isSilent
	if c.function == nil || !c.isStream || c.kind != Sync || isUnchanged {
		return
	}
	c.countStanding(-1)
	c.isStanding = true
	c.isSilent = isSilent
	c.countStanding(1)
	c.function.reportActive() // a drain would close the connection instead of waiting for it
}

// MarkRequest undoes MarkStanding.
func (c *Call) MarkRequest() {
	if c.function == nil || c.kind != Sync {
		return
	}
	c.countStanding(-1)
	c.isStanding = false
	c.isSilent = false
}

// countStanding adds delta to those counts of standing connections that include the call.
func (c *Call) countStanding(delta int64) {
	if c.isStanding {
		c.function.standing.Add(delta)
	}
	if c.isSilent {
		c.function.silent.Add(delta)
	}
}

// MarkIdle stops counting a stream as activity of the function, until MarkActive. It still counts on its
// replica.
func (c *Call) MarkIdle() {
	if c.function == nil || !c.isStream || c.kind != Sync {
		return
	}
	c.kind = NonWaking
	c.function.streams.Add(-1)
	c.countStanding(-1)
	c.function.syncCalls.Add(-1)
	c.function.syncBusyTime.endCall(c.function.tracker.nowMicros())
	c.function.decActive()
}

// MarkActive counts an idle stream as activity again.
func (c *Call) MarkActive() {
	if c.function == nil || !c.isStream || c.kind != NonWaking {
		return
	}
	c.kind = Sync
	c.function.streams.Add(1)
	c.countStanding(1)
	c.function.syncCalls.Add(1)
	c.function.syncBusyTime.beginCall(c.function.tracker.nowMicros())
	c.function.incActive()
	c.function.reportActive()
}

// End stops counting the call. Further calls of End do nothing.
func (c *Call) End() {
	if c.function == nil {
		return
	}
	f, r := c.function, c.replica
	if c.isStream && c.kind == Sync {
		f.streams.Add(-1)
		c.countStanding(-1)
	}
	c.function = nil
	c.replica = nil
	switch c.kind {
	case NonWaking:
	case Delivery:
		r.openDeliveries.Add(-1)
		f.deliveries.Add(-1)
		f.deliveryBusyTime.endCall(f.tracker.nowMicros())
	default:
		f.syncCalls.Add(-1)
		f.syncBusyTime.endCall(f.tracker.nowMicros())
	}
	if r.openCalls.Add(-1) == 0 && r.isDraining.Load() {
		f.MarkChanged()
	}
	if c.kind != NonWaking {
		f.decActive()
	}
}
