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

// replicaAvoidTime is how long a replica is skipped after an edge has released a call meant for it.
const replicaAvoidTime = 200 * time.Millisecond

// assigner makes the leader's scheduling decisions. It holds the state that is not replicated: per-function
// queues, concurrency slots, session timers, and the commands to propose next. It is built from the state
// machine when the node becomes leader, and then follows every change.
//
// Apart from the send queues of edge streams, the assigner has no side effects: the time is an argument,
// nothing blocks, and its owner does the locking.
type assigner struct {
	applied        uint64 // log index of the last change seen
	tableSynced    bool   // nothing is granted until the function table has been complete once
	queues         map[string]*functionQueue
	runnable       []*functionQueue // queues that may have a call to grant, in round-robin order
	attempts       map[raftcmd.ID]*attempt
	pendingGrants  map[raftcmd.ID]*pendingGrant
	sessions       map[uint64]*session
	connectedEdges []*session
	edgeCursor     int // rotates the starting point of pickEdge

	attemptsToFinish  []*attempt // attempts whose Finish has yet to be proposed
	sessionsToExpire  []*session
	orphanGrants      []*pendingGrant // grants that dead-letter the calls of long-deleted functions
	callsToExpire     []callExpiry    // calls that have exceeded their maximum age
	deadlines         priority.Heap[attemptDeadline]
	queueTimers       priority.Heap[queueTimer]
	callExpiries      priority.Heap[callExpiry] // calls that have a maximum age
	expiryTracked     map[raftcmd.ID]struct{}   // the unfinished calls in callExpiries
	nextCallExpiry    time.Time                 // the top of callExpiries, on the monotonic clock
	busySince         map[raftcmd.ID]time.Time  // when each call first got a busy response without Retry-After
	pauses            pauseTracker
	uploads           uploadTracker
	syncSlots         syncSlots
	nextSessionExpiry time.Time // no session expires earlier; zero means check now

	demandUrgent        bool   // a call count reached or left zero since the last demand report
	factsChangedIndex   uint64 // log index of the last unannounced override change or lock release, or 0
	jobsChangedIndex    uint64 // log index of the last unannounced job change, or 0
	attemptsWithoutSpec int    // number of attempts whose function settings are not known yet
	limits              Limits
	lookupFunction      func(name string) (Function, bool)
	// lookupByTableName is like lookupFunction, but takes the names under which edges request sync slots.
	lookupByTableName func(name string) (Function, bool)
}

// attemptDeadline is an entry in the heap of deadlines. It is obsolete if the attempt's deadline has since
// changed.
type attemptDeadline struct {
	at time.Time
	*attempt
}

// queueTimer is a time at which a function's queue must be checked, because a waiting call becomes due or a
// skipped replica becomes usable.
type queueTimer struct {
	at time.Time
	*functionQueue
}

// newAssigner builds an assigner from the state machine. lookupFunction returns a function's settings and
// must not block.
func newAssigner(m *fsm.Machine, now time.Time, lookupFunction func(string) (Function, bool), synced bool, limits Limits) *assigner {
	o := &assigner{
		applied:           m.Applied(),
		tableSynced:       synced,
		queues:            map[string]*functionQueue{},
		attempts:          map[raftcmd.ID]*attempt{},
		pendingGrants:     map[raftcmd.ID]*pendingGrant{},
		sessions:          map[uint64]*session{},
		deadlines:         priority.New(func(a, b attemptDeadline) bool { return a.at.Before(b.at) }),
		queueTimers:       priority.New(func(a, b queueTimer) bool { return a.at.Before(b.at) }),
		expiryTracked:     map[raftcmd.ID]struct{}{},
		callExpiries:      priority.New(func(a, b callExpiry) bool { return a.atMs < b.atMs }),
		busySince:         map[raftcmd.ID]time.Time{},
		demandUrgent:      true,
		limits:            limits,
		uploads:           newUploadTracker(m, now, limits.UploadIdle),
		lookupFunction:    lookupFunction,
		lookupByTableName: lookupFunction,
	}
	for _, s := range m.Sessions() {
		if !s.Vanished {
			o.sessions[s.ID] = newSession(s, now)
		}
	}
	o.syncSlots = newSyncSlots(o.sessions)
	for _, override := range m.Overrides() {
		o.pauses.applyOverride(override)
	}
	for c := range m.Unfinished() {
		o.onCallChanged(fsm.Change{Call: c}, now, true)
	}
	o.tick(now)
	return o
}

// applyChanges updates the assigner with the changes of one log entry. Entries that it has already seen are
// ignored.
func (o *assigner) applyChanges(index uint64, changes []fsm.Change, now time.Time) {
	if index <= o.applied {
		return
	}
	o.applied = index
	for _, c := range changes {
		switch c.Topic {
		case fsm.TopicCall:
			o.onCallChanged(c, now, false)
		case fsm.TopicSession:
			o.onSessionChanged(*c.Session, now)
		case fsm.TopicOverride:
			o.onOverrideChanged(*c.Override, now)
			o.factsChangedIndex = index
		case fsm.TopicLock:
			if c.Lock.Session == 0 {
				o.factsChangedIndex = index
			}
		case fsm.TopicKind:
			if c.Kind.Kind == job.Kind.Number {
				o.jobsChangedIndex = index
			}
		case fsm.TopicUpload:
			o.uploads.onUploadChanged(*c.Upload, now)
		}
	}
}

// onCallChanged handles the new state of a call. loading is true if the call was found in the state machine
// when the node became leader, and did not just change.
func (o *assigner) onCallChanged(c fsm.Change, now time.Time, loading bool) {
	l := o.getOrCreateQueue(c.Call.Function, now)
	o.updateCounts(l, c)
	o.trackExpiry(c.Call, now)
	current := o.attempts[c.Call.ID]
	switch c.Call.State {
	case fsm.Running:
		o.onAttemptStarted(l, c.Call, now, loading)
		return
	case fsm.Awaiting:
		o.onAttemptAwaiting(l, current, c.Call, now)
		return
	}
	if current != nil {
		o.onAttemptEnded(current, c.Call)
	}
	switch c.Call.State {
	case fsm.Queued:
		if c.From == fsm.Dead { // a redriven call returns to its old position, which may be marked as cancelled
			l.purgeCancelled()
			l.redrivenAt = now
		}
		if p := o.pendingGrants[c.Call.ID]; p != nil && p.direct && current == nil {
			p.seq = c.Call.Seq // the grant follows in the same entry, or will be rolled back
			return
		}
		l.due.Push(queuedCall{c.Call.Seq, c.Call.ID})
		o.markRunnable(l)
	case fsm.Waiting:
		l.waiting.Push(delayedCall{dueTime(c.Call, now), queuedCall{c.Call.Seq, c.Call.ID}})
		o.promoteDueCalls(l, now)
	default:
		delete(o.busySince, c.Call.ID)
		if current == nil && (c.From == fsm.Queued || c.From == fsm.Waiting) {
			if p := o.pendingGrants[c.Call.ID]; p == nil {
				l.cancelled[c.Call.Seq] = struct{}{}
			}
		}
	}
}

// onAttemptStarted handles a committed grant, and queues it for sending to the edge.
func (o *assigner) onAttemptStarted(l *functionQueue, c fsm.Call, now time.Time, loading bool) {
	r := &attempt{Call: c, functionQueue: l, spec: l.Spec, startedAt: now, session: o.sessions[c.Session], sent: loading}
	p := o.pendingGrants[c.ID]
	if p != nil {
		delete(o.pendingGrants, c.ID)
		r.spec, r.holdsSlot, r.countsAsLoad, r.direct = p.spec, true, true, p.direct
	} else {
		l.acquireSlot(c.Replica)
		r.holdsSlot = true
		if r.session != nil {
			r.session.load++
			r.countsAsLoad = true
		}
	}
	if r.spec == nil {
		o.attemptsWithoutSpec++
	}
	r.responsesAtStart = l.responseCount(r.Replica)
	o.attempts[c.ID] = r
	o.setDeadline(r, now)
	if p != nil && p.isOrphan {
		o.finishOrphan(r, l, now)
		return
	}
	if r.session == nil {
		o.finishAttempt(r, noResponseResult("edge lost"), now)
		return
	}
	r.session.addAttempt(r)
	if loading {
		return
	}
	if r.session.stream == nil || r.session.stream.closed {
		o.finishAttempt(r, releasedResult("edge has no stream"), now)
		return
	}
	if r.direct {
		r.sendStarted, r.sent = true, true
		return
	}
	r.session.send(outboundItem{grant: r})
}

// onAttemptAwaiting handles a call whose function responded with 202. The call keeps its concurrency slot but
// no longer belongs to a session.
func (o *assigner) onAttemptAwaiting(l *functionQueue, r *attempt, c fsm.Call, now time.Time) {
	if r == nil {
		r = &attempt{functionQueue: l, spec: l.Spec, holdsSlot: true}
		if r.spec == nil {
			o.attemptsWithoutSpec++
		}
		l.acquireSlot(c.Replica)
		o.attempts[c.ID] = r
	} else {
		o.detachFromSession(r, c)
	}
	r.Call, r.finish, r.startedAt = c, nil, now
	if !r.holdsSlot {
		l.acquireSlot(r.Replica)
		r.holdsSlot = true
	}
	o.setDeadline(r, now)
}

// onAttemptEnded releases the resources of an attempt whose end has been committed. after is the call's new
// state.
func (o *assigner) onAttemptEnded(r *attempt, after fsm.Call) {
	delete(o.attempts, r.ID)
	if r.spec == nil {
		o.attemptsWithoutSpec--
	}
	o.detachFromSession(r, after)
	o.releaseSlot(r)
	r.deadline = time.Time{}
}

// detachFromSession removes an attempt from its edge's session. It acknowledges the edge's result, or
// withdraws the grant if the call has changed state without one.
func (o *assigner) detachFromSession(r *attempt, after fsm.Call) {
	s := r.session
	if s == nil {
		return
	}
	s.removeAttempt(r)
	o.releaseEdgeLoad(r)
	switch {
	case r.resultUnacked && r.finish != nil && isResultOf(r.finish, after):
		s.send(newResultAck(r.ID, r.Fence, codeOK))
	case r.resultUnacked:
		s.send(newResultAck(r.ID, r.Fence, codeStale))
	case r.sent || r.sendStarted:
		s.send(newWithdrawal(r.ID, r.Fence, "call has moved on to "+stateName(after.State)))
	}
	r.session = nil
	r.resultUnacked = false
}

// isResultOf reports whether the call state after is what applying f produces.
func isResultOf(f *raftcmd.Finish, after fsm.Call) bool {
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

func (o *assigner) releaseSlot(r *attempt) {
	if r.holdsSlot {
		r.holdsSlot = false
		r.functionQueue.releaseSlot(r.Replica)
		o.markRunnable(r.functionQueue)
	}
}

func (o *assigner) releaseEdgeLoad(r *attempt) {
	if r.countsAsLoad {
		r.countsAsLoad = false
		r.session.load--
	}
}

// finishAttempt decides the outcome of an attempt and schedules its Finish for the next batch. It does
// nothing if the outcome is already decided.
//
// The concurrency slot is released immediately, whether or not the proposal succeeds, because the attempt is
// over. There are two exceptions: a call that awaits a callback keeps its slot, and a released call keeps it
// until it is back at the head of its queue, so that no later call overtakes it.
func (o *assigner) finishAttempt(r *attempt, e attemptResult, now time.Time) {
	if r.finish != nil {
		return
	}
	f := r.decideFinish(o.observeResult(r, e, now), e, now)
	f.ID, f.Fence = r.ID, r.Fence
	r.finish = &f
	o.attemptsToFinish = append(o.attemptsToFinish, r)
	if f.Outcome != raftcmd.OutcomeAwaiting && f.Outcome != raftcmd.OutcomeReleased {
		o.releaseSlot(r)
	}
	if r.session != nil {
		o.releaseEdgeLoad(r)
	}
}

// observeResult records whether the result shows the function to be busy, and returns the retry policy to
// apply to it.
func (o *assigner) observeResult(r *attempt, e attemptResult, now time.Time) retryPolicy {
	policy := o.retryPolicyFor(r)
	if e.outcome == wire.TryOutcome_TRY_OUTCOME_RELEASED {
		return policy // the function has not seen the call
	}
	isBusy := policy.isBusyResponse(e)
	if r.holdsSlot {
		r.functionQueue.updateThrottle(r.Replica, r.responsesAtStart, e, isBusy, now)
	}
	since, wasBusy := o.busySince[r.ID]
	switch {
	case !isBusy && wasBusy:
		delete(o.busySince, r.ID)
	case isBusy && wasBusy:
		policy.busyDuration = now.Sub(since)
	case isBusy && e.retryAfter <= 0:
		o.busySince[r.ID] = now
	}
	return policy
}

func (o *assigner) retryPolicyFor(r *attempt) retryPolicy {
	policy := retryPolicy{
		id: r.ID, spec: r.spec, attempts: r.Attempts, maxAttempts: r.MaxAttempts, retainResponse: r.KeepResult,
		expiresAtMs: o.pauses.extendExpiry(r.Call.Function, r.EnqueuedUnixMs, r.ExpireUnixMs),
	}
	if policy.spec == nil {
		policy.spec = r.functionQueue.Spec
	}
	return policy
}

func (o *assigner) setDeadline(r *attempt, now time.Time) {
	spec := r.spec
	if spec == nil {
		spec = r.functionQueue.Spec
	}
	r.deadline = now.Add(attemptTimeout(spec))
	if r.State == fsm.Running {
		r.deadline = r.deadline.Add(timeoutGrace)
	}
	o.deadlines.Push(attemptDeadline{r.deadline, r})
	if o.deadlines.Len() > 2*len(o.attempts)+1024 {
		o.compactDeadlines()
	}
}

// compactDeadlines removes obsolete entries from the heap. They accumulate because most attempts end long
// before their deadline.
func (o *assigner) compactDeadlines() {
	o.deadlines.Drain()
	for _, r := range o.attempts {
		o.deadlines.Push(attemptDeadline{r.deadline, r})
	}
}

// tick does the time-driven work: it times out attempts, sessions, calls and uploads, and finds calls that
// have become due. The timing is exact if tick is called at nextTickTime.
func (o *assigner) tick(now time.Time) {
	for o.deadlines.Len() > 0 && !o.deadlines.Top().at.After(now) {
		d := o.deadlines.Pop()
		if d.attempt.deadline != d.at || o.attempts[d.ID] != d.attempt {
			continue
		}
		awaited := "result"
		if d.State == fsm.Awaiting {
			awaited = "callback"
		}
		text := fmt.Sprintf(
			"no %s within %s (DefaultAsync.HttpTimeout of SlimFaas/Configuration)", awaited, attemptTimeout(o.retryPolicyFor(d.attempt).spec),
		)
		o.finishAttempt(d.attempt, noResponseResult(text), now)
	}
	for o.queueTimers.Len() > 0 && !o.queueTimers.Top().at.After(now) {
		w := o.queueTimers.Pop()
		if w.functionQueue.timerAt != w.at {
			continue
		}
		w.functionQueue.timerAt = time.Time{}
		w.functionQueue.pruneAvoided(now)
		o.promoteDueCalls(w.functionQueue, now)
		o.markRunnable(w.functionQueue)
	}
	o.expireCalls(now)
	o.rotateSlots(now)
	o.uploads.tick(now)
	if !o.nextSessionExpiry.After(now) {
		o.expireSessions(now)
	}
}

func (o *assigner) expireSessions(now time.Time) {
	o.nextSessionExpiry = now.Add(time.Minute)
	for _, s := range o.sessions {
		if s.expiring {
			continue
		}
		end := s.lastSeen.Add(s.ttl())
		if end.After(now) {
			o.nextSessionExpiry = minTime(o.nextSessionExpiry, end)
			continue
		}
		s.expiring = true
		o.sessionsToExpire = append(o.sessionsToExpire, s)
	}
}

// nextTickTime returns the next time at which tick has work to do.
func (o *assigner) nextTickTime() time.Time {
	at := o.nextSessionExpiry
	if o.deadlines.Len() > 0 {
		at = minTime(at, o.deadlines.Top().at)
	}
	if o.queueTimers.Len() > 0 {
		at = minTime(at, o.queueTimers.Top().at)
	}
	if o.callExpiries.Len() > 0 {
		at = minTime(at, o.nextCallExpiry)
	}
	if len(o.uploads.byID) > 0 {
		at = minTime(at, o.uploads.nextExpiry)
	}
	if !o.syncSlots.nextRotation.IsZero() {
		at = minTime(at, o.syncSlots.nextRotation)
	}
	return at
}

// recheckWallClock reevaluates everything that depends on the wall clock, in case the clock has been
// adjusted.
func (o *assigner) recheckWallClock(now time.Time) {
	for _, l := range o.queues {
		if l.waiting.Len() > 0 {
			o.promoteDueCalls(l, now)
		}
	}
	o.expireCalls(now)
}

// promoteDueCalls makes the waiting calls that have become due eligible for a grant, and sets a timer for the
// next one.
func (o *assigner) promoteDueCalls(l *functionQueue, now time.Time) {
	nowMs := now.UnixMilli()
	moved, next := l.promoteDue(nowMs)
	if moved {
		o.markRunnable(l)
	}
	if next > 0 {
		o.scheduleQueueTimer(l, now.Add(time.Duration(next-nowMs)*time.Millisecond))
	}
}

func (o *assigner) scheduleQueueTimer(l *functionQueue, at time.Time) {
	if l.timerAt.IsZero() || at.Before(l.timerAt) {
		l.timerAt = at
		o.queueTimers.Push(queueTimer{at, l})
	}
}

// markRunnable adds a function's queue to the runnable list if it has due calls.
func (o *assigner) markRunnable(l *functionQueue) {
	if !l.runnable && l.due.Len() > 0 {
		l.runnable = true
		o.runnable = append(o.runnable, l)
	}
}

func (o *assigner) getOrCreateQueue(name string, now time.Time) *functionQueue {
	l, ok := o.queues[name]
	if !ok {
		l = newFunctionQueue(name)
		o.queues[name] = l
		if f, known := o.lookupFunction(name); known {
			l.Function = f
		} else {
			l.missingSince = now
		}
	}
	return l
}

// setFunction applies a change of the function table. known is false if the function is not in the table.
func (o *assigner) setFunction(f Function, known bool, now time.Time) {
	o.planSlots(now, f.tableName())
	l, ok := o.queues[f.Name]
	if !ok {
		return // the settings are read when the first call arrives
	}
	if l.tableName() != f.tableName() {
		l.countsChanged, o.demandUrgent = true, true // report the calls to the scaler under the new name
	}
	if !known {
		l.Function = Function{Name: f.Name}
		if l.missingSince.IsZero() {
			l.missingSince = now
		}
		return
	}
	l.Function, l.missingSince = f, time.Time{}
	clear(l.avoidUntil)
	for name := range l.throttles {
		if !l.isReplicaReady(name) { // a different replica may come back under the same name
			delete(l.throttles, name)
		}
	}
	if o.attemptsWithoutSpec > 0 {
		o.applySettings(l, f.Spec)
	}
	o.markRunnable(l)
}

// applySettings sets the settings and deadlines of attempts that were loaded before their function was in the
// table.
func (o *assigner) applySettings(l *functionQueue, spec *function.Specification) {
	for _, r := range o.attempts {
		if r.functionQueue == l && r.spec == nil {
			r.spec = spec
			o.attemptsWithoutSpec--
			if r.finish == nil {
				o.setDeadline(r, r.startedAt)
			}
		}
	}
}

// markTableSynced records that the function table is complete, which allows grants to be made.
func (o *assigner) markTableSynced(now time.Time) {
	o.tableSynced = true
	o.planAllSlots(now)
	for _, l := range o.queues {
		o.markRunnable(l)
	}
}

func minTime(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
