package dispatch

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/priority"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// avoidReplica is how long a replica is skipped after an edge released a call meant for the
// replica.
const avoidReplica = 200 * time.Millisecond

// assigner is what a leader knows beyond the state machine: queues, slots, sessions with their
// timers, and what to propose next. The assigner is built from the state when the node begins to
// lead, and then follows each change. The code is pure except for the queues of the links: time is
// an argument, nothing blocks, and the owner locks.
type assigner struct {
	applied  uint64 // index of the last change seen
	synced   bool   // the table has been complete once; until then nothing is granted
	queues   map[string]*functionQueue
	runnable []*functionQueue // queues that may have something to grant, in turn
	attempts map[raftcmd.ID]*attempt
	pending  map[raftcmd.ID]*pending
	sessions map[uint64]*session
	linked   []*session
	turn     int // where the search for an edge begins

	ended        []*attempt // attempts whose finish is to be proposed
	expired      []*session
	orphanGrants []*pending // calls of functions that are long gone
	overdue      []overdue  // calls whose maximum age has ended
	deadlines    priority.Heap[deadline]
	wakes        priority.Heap[wake]
	ages         priority.Heap[overdue]   // calls with a maximum age, by expiry time
	aging        map[raftcmd.ID]struct{}  // the calls in ages that have not ended
	agesAt       time.Time                // when the first maximum age ends
	refused      map[raftcmd.ID]time.Time // calls whose function says "later" without Retry-After, and since when
	pauses       pauses
	uploads      uploads
	slots        syncSlots
	expiry       time.Time // no session can end before this; zero: look now

	flipped    bool   // a count went from zero or to zero since the last demand report
	facts      uint64 // index of the last change of an override that was not announced yet; 0: none
	jobs       uint64 // the same for job runs
	unsettled  int    // attempts whose settings are not known yet
	limits     Limits
	settingsOf func(name string) (Function, bool)
	// byTableName is like settingsOf, for the names under which edges ask for sync slots.
	byTableName func(name string) (Function, bool)
}

// deadline is an attempt's deadline. The entry is void if the attempt's deadline has changed since.
type deadline struct {
	at time.Time
	*attempt
}

// wake is when a function's queue is looked at again: a waiting call is due, or a replica may be tried again.
type wake struct {
	at time.Time
	*functionQueue
}

// newAssigner builds an assigner from the state. settingsOf returns a function's settings and must
// not block.
func newAssigner(m *fsm.Machine, now time.Time, settingsOf func(string) (Function, bool), synced bool, limits Limits) *assigner {
	o := &assigner{
		applied:     m.Applied(),
		synced:      synced,
		queues:      map[string]*functionQueue{},
		attempts:    map[raftcmd.ID]*attempt{},
		pending:     map[raftcmd.ID]*pending{},
		sessions:    map[uint64]*session{},
		deadlines:   priority.New(func(a, b deadline) bool { return a.at.Before(b.at) }),
		wakes:       priority.New(func(a, b wake) bool { return a.at.Before(b.at) }),
		aging:       map[raftcmd.ID]struct{}{},
		ages:        priority.New(func(a, b overdue) bool { return a.at < b.at }),
		refused:     map[raftcmd.ID]time.Time{},
		flipped:     true,
		limits:      limits,
		uploads:     newUploads(m, now, limits.UploadIdle),
		settingsOf:  settingsOf,
		byTableName: settingsOf,
	}
	for _, s := range m.Sessions() {
		if !s.Vanished {
			o.sessions[s.ID] = newSession(s, now)
		}
	}
	o.slots = newSyncSlots(o.sessions)
	for _, override := range m.Overrides() {
		o.pauses.update(override)
	}
	for c := range m.Unfinished() {
		o.enter(fsm.Change{Call: c}, now, true)
	}
	o.tick(now)
	return o
}

// apply follows the state machine. Changes seen before are skipped.
func (o *assigner) apply(index uint64, changes []fsm.Change, now time.Time) {
	if index <= o.applied {
		return
	}
	o.applied = index
	for _, c := range changes {
		switch c.Topic {
		case fsm.TopicCall:
			o.enter(c, now, false)
		case fsm.TopicSession:
			o.changeSession(*c.Session, now)
		case fsm.TopicOverride:
			o.changeOverride(*c.Override, now)
			o.facts = index
		case fsm.TopicLock:
			if c.Lock.Session == 0 {
				o.facts = index
			}
		case fsm.TopicKind:
			if c.Kind.Kind == job.Kind.Number {
				o.jobs = index
			}
		case fsm.TopicUpload:
			o.uploads.change(*c.Upload, now)
		}
	}
}

// enter notes the new state of a call. loading says that the call was found when the node began to lead, and did not move
// just now.
func (o *assigner) enter(c fsm.Change, now time.Time, loading bool) {
	l := o.queueOf(c.Call.Function, now)
	o.count(l, c)
	o.age(c.Call, now)
	known := o.attempts[c.Call.ID]
	switch c.Call.State {
	case fsm.Running:
		o.start(l, c.Call, now, loading)
		return
	case fsm.Awaiting:
		o.await(l, known, c.Call, now)
		return
	}
	if known != nil {
		o.close(known, c.Call)
	}
	switch c.Call.State {
	case fsm.Queued:
		if c.From == fsm.Dead { // a redriven call returns to its old place, which may be marked cancelled
			l.sweep()
			l.redriven = now
		}
		if p := o.pending[c.Call.ID]; p != nil && p.direct && known == nil {
			p.seq = c.Call.Seq // the grant is in the same entry, or is taken back
			return
		}
		l.due.Push(place{c.Call.Seq, c.Call.ID})
		o.look(l)
	case fsm.Waiting:
		l.waiting.Push(retry{dueTime(c.Call, now), place{c.Call.Seq, c.Call.ID}})
		o.moveDue(l, now)
	default:
		delete(o.refused, c.Call.ID)
		if known == nil && (c.From == fsm.Queued || c.From == fsm.Waiting) {
			if p := o.pending[c.Call.ID]; p == nil {
				l.cancelled[c.Call.Seq] = struct{}{}
			}
		}
	}
}

// start notes a grant that was committed.
func (o *assigner) start(l *functionQueue, c fsm.Call, now time.Time, loading bool) {
	r := &attempt{Call: c, functionQueue: l, spec: l.Spec, since: now, session: o.sessions[c.Session], sent: loading}
	p := o.pending[c.ID]
	if p != nil {
		delete(o.pending, c.ID)
		r.spec, r.slot, r.load, r.direct = p.spec, true, true, p.direct
	} else {
		l.take(c.Replica)
		r.slot = true
		if r.session != nil {
			r.session.load++
			r.load = true
		}
	}
	if r.spec == nil {
		o.unsettled++
	}
	r.before = l.answered(r.Replica)
	o.attempts[c.ID] = r
	o.setDeadline(r, now)
	if p != nil && p.orphan {
		o.end(r, l, now)
		return
	}
	if r.session == nil {
		o.finish(r, noAnswer("edge lost"), now)
		return
	}
	r.session.hold(r)
	if loading {
		return
	}
	if r.session.link == nil || r.session.link.closed {
		o.finish(r, released("edge has no stream"), now)
		return
	}
	if r.direct {
		r.taken, r.sent = true, true
		return
	}
	r.session.send(outgoing{grant: r})
}

// await notes that the function answered 202. The call keeps its slot and leaves its session.
func (o *assigner) await(l *functionQueue, r *attempt, c fsm.Call, now time.Time) {
	if r == nil {
		r = &attempt{functionQueue: l, spec: l.Spec, slot: true}
		if r.spec == nil {
			o.unsettled++
		}
		l.take(c.Replica)
		o.attempts[c.ID] = r
	} else {
		o.leaveSession(r, c)
	}
	r.Call, r.finish, r.since = c, nil, now
	if !r.slot {
		l.take(r.Replica)
		r.slot = true
	}
	o.setDeadline(r, now)
}

// close notes the end of an attempt.
func (o *assigner) close(r *attempt, after fsm.Call) {
	delete(o.attempts, r.ID)
	if r.spec == nil {
		o.unsettled--
	}
	o.leaveSession(r, after)
	o.freeSlot(r)
	r.deadline = time.Time{}
}

// leaveSession tells the edge that the result is durable, or that the call has moved on without the
// edge.
func (o *assigner) leaveSession(r *attempt, after fsm.Call) {
	s := r.session
	if s == nil {
		return
	}
	s.drop(r)
	o.freeLoad(r)
	switch {
	case r.result && r.finish != nil && fits(r.finish, after):
		s.send(acknowledge(r.ID, r.Fence, codeOK))
	case r.result:
		s.send(acknowledge(r.ID, r.Fence, codeStale))
	case r.sent || r.taken:
		s.send(withdraw(r.ID, r.Fence, "call has moved on to "+stateName(after.State)))
	}
	r.session = nil
	r.result = false
}

// fits reports whether the call's state is the result of this finish.
func fits(f *raftcmd.Finish, after fsm.Call) bool {
	if f.Outcome == raftcmd.OutcomeReleased {
		return after.State == fsm.Queued || after.State == fsm.Waiting
	}
	return after.State == stateAfter[f.Outcome] && after.LastStatus == f.Status
}

var stateAfter = map[raftcmd.Outcome]fsm.State{
	raftcmd.OutcomeSucceeded: fsm.Succeeded,
	raftcmd.OutcomeRetry:     fsm.Waiting,
	raftcmd.OutcomePostponed: fsm.Waiting,
	raftcmd.OutcomeDead:      fsm.Dead,
	raftcmd.OutcomeAwaiting:  fsm.Awaiting,
}

func (o *assigner) freeSlot(r *attempt) {
	if r.slot {
		r.slot = false
		r.functionQueue.free(r.Replica)
		o.look(r.functionQueue)
	}
}

func (o *assigner) freeLoad(r *attempt) {
	if r.load {
		r.load = false
		r.session.load--
	}
}

// finish decides the end of an attempt, for the next batch to propose. The slot is free from now
// on, whatever becomes of the proposal, because the attempt is over. The slot of a released call is
// an exception: the call first returns to its place, and is next in line. An end that is already
// decided stays.
func (o *assigner) finish(r *attempt, e ending, now time.Time) {
	if r.finish != nil {
		return
	}
	f := r.outcome(o.judge(r, e, now), e, now)
	f.ID, f.Fence = r.ID, r.Fence
	r.finish = &f
	o.ended = append(o.ended, r)
	if f.Outcome != raftcmd.OutcomeAwaiting && f.Outcome != raftcmd.OutcomeReleased {
		o.freeSlot(r)
	}
	if r.session != nil {
		o.freeLoad(r)
	}
}

// judge returns the policy for the end of an attempt, and records whether the function is busy.
func (o *assigner) judge(r *attempt, e ending, now time.Time) policy {
	a := o.policy(r)
	if e.outcome == wire.TryOutcome_TRY_OUTCOME_RELEASED {
		return a // the function has not seen the call
	}
	later := a.later(e)
	if r.slot {
		r.functionQueue.learn(r.Replica, r.before, e, later, now)
	}
	since, before := o.refused[r.ID]
	switch {
	case !later && before:
		delete(o.refused, r.ID)
	case later && before:
		a.refused = now.Sub(since)
	case later && e.later <= 0:
		o.refused[r.ID] = now
	}
	return a
}

func (o *assigner) policy(r *attempt) policy {
	a := policy{
		id: r.ID, spec: r.spec, attempts: r.Attempts, maxAttempts: r.MaxAttempts, keep: r.KeepResult,
		expire: o.pauses.extend(r.Call.Function, r.EnqueuedUnixMs, r.ExpireUnixMs),
	}
	if a.spec == nil {
		a.spec = r.functionQueue.Spec
	}
	return a
}

func (o *assigner) setDeadline(r *attempt, now time.Time) {
	spec := r.spec
	if spec == nil {
		spec = r.functionQueue.Spec
	}
	r.deadline = now.Add(timeout(spec))
	if r.State == fsm.Running {
		r.deadline = r.deadline.Add(backstop)
	}
	o.deadlines.Push(deadline{r.deadline, r})
	if o.deadlines.Len() > 2*len(o.attempts)+1024 {
		o.compact()
	}
}

// compact removes void deadlines, because most attempts end long before their deadline.
func (o *assigner) compact() {
	o.deadlines.Take()
	for _, r := range o.attempts {
		o.deadlines.Push(deadline{r.deadline, r})
	}
}

// tick does the time-driven work: ending sessions and attempts, and finding due calls. The timing
// is exact if tick is called at the time returned by next.
func (o *assigner) tick(now time.Time) {
	for o.deadlines.Len() > 0 && !o.deadlines.Top().at.After(now) {
		d := o.deadlines.Pop()
		if d.attempt.deadline != d.at || o.attempts[d.ID] != d.attempt {
			continue
		}
		what := "result"
		if d.State == fsm.Awaiting {
			what = "callback"
		}
		text := fmt.Sprintf(
			"no %s within %s (DefaultAsync.HttpTimeout of SlimFaas/Configuration)", what, timeout(o.policy(d.attempt).spec),
		)
		o.finish(d.attempt, noAnswer(text), now)
	}
	for o.wakes.Len() > 0 && !o.wakes.Top().at.After(now) {
		w := o.wakes.Pop()
		if w.functionQueue.wakeAt != w.at {
			continue
		}
		w.functionQueue.wakeAt = time.Time{}
		w.functionQueue.tidy(now)
		o.moveDue(w.functionQueue, now)
		o.look(w.functionQueue)
	}
	o.tickAges(now)
	o.tickSlots(now)
	o.uploads.tick(now)
	if !o.expiry.After(now) {
		o.expire(now)
	}
}

func (o *assigner) expire(now time.Time) {
	o.expiry = now.Add(time.Minute)
	for _, s := range o.sessions {
		if s.ending {
			continue
		}
		end := s.seen.Add(s.ttl())
		if end.After(now) {
			o.expiry = earlier(o.expiry, end)
			continue
		}
		s.ending = true
		o.expired = append(o.expired, s)
	}
}

// next returns when tick has something to do.
func (o *assigner) next() time.Time {
	at := o.expiry
	if o.deadlines.Len() > 0 {
		at = earlier(at, o.deadlines.Top().at)
	}
	if o.wakes.Len() > 0 {
		at = earlier(at, o.wakes.Top().at)
	}
	if o.ages.Len() > 0 {
		at = earlier(at, o.agesAt)
	}
	if len(o.uploads.by) > 0 {
		at = earlier(at, o.uploads.next)
	}
	if !o.slots.turn.IsZero() {
		at = earlier(at, o.slots.turn)
	}
	return at
}

// recheck reevaluates everything that depends on the wall clock, because the clock may have been
// set.
func (o *assigner) recheck(now time.Time) {
	for _, l := range o.queues {
		if l.waiting.Len() > 0 {
			o.moveDue(l, now)
		}
	}
	o.tickAges(now)
}

func (o *assigner) moveDue(l *functionQueue, now time.Time) {
	nowMs := now.UnixMilli()
	moved, next := l.moveDue(nowMs)
	if moved {
		o.look(l)
	}
	if next > 0 {
		o.wakeAt(l, now.Add(time.Duration(next-nowMs)*time.Millisecond))
	}
}

func (o *assigner) wakeAt(l *functionQueue, at time.Time) {
	if l.wakeAt.IsZero() || at.Before(l.wakeAt) {
		l.wakeAt = at
		o.wakes.Push(wake{at, l})
	}
}

// look adds a function's queue to those that may have something to grant.
func (o *assigner) look(l *functionQueue) {
	if !l.runnable && l.due.Len() > 0 {
		l.runnable = true
		o.runnable = append(o.runnable, l)
	}
}

func (o *assigner) queueOf(name string, now time.Time) *functionQueue {
	l, ok := o.queues[name]
	if !ok {
		l = newFunctionQueue(name)
		o.queues[name] = l
		if f, known := o.settingsOf(name); known {
			l.Function = f
		} else {
			l.goneSince = now
		}
	}
	return l
}

// setFunction applies a record of the table. known is false if the function is not, or no longer,
// in the table.
func (o *assigner) setFunction(f Function, known bool, now time.Time) {
	o.planSlots(now, f.tableName())
	l, ok := o.queues[f.Name]
	if !ok {
		return // the settings are read when the first call comes
	}
	if l.tableName() != f.tableName() {
		l.changed, o.flipped = true, true // the scaler must hear of the calls under the new name
	}
	if !known {
		l.Function = Function{Name: f.Name}
		if l.goneSince.IsZero() {
			l.goneSince = now
		}
		return
	}
	l.Function, l.goneSince = f, time.Time{}
	clear(l.avoid)
	for name := range l.busy {
		if !l.has(name) { // a different replica may come back under the same name
			delete(l.busy, name)
		}
	}
	if o.unsettled > 0 {
		o.applySettings(l, f.Spec)
	}
	o.look(l)
}

// applySettings gives settings and deadlines to attempts that were found before the table was
// known.
func (o *assigner) applySettings(l *functionQueue, spec *function.Specification) {
	for _, r := range o.attempts {
		if r.functionQueue == l && r.spec == nil {
			r.spec = spec
			o.unsettled--
			if r.finish == nil {
				o.setDeadline(r, r.since)
			}
		}
	}
}

// setSynced notes that the table is complete.
func (o *assigner) setSynced(now time.Time) {
	o.synced = true
	o.planAllSlots(now)
	for _, l := range o.queues {
		o.look(l)
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
