package dispatch

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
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
func newAssigner(
	m *fsm.Machine, now time.Time, lookupFunction func(string) (Function, bool), synced bool, limits Limits,
) *assigner {
	a := &assigner{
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
		uploads:           newUploadTracker(m, now, limits.UploadIdleTimeout),
		lookupFunction:    lookupFunction,
		lookupByTableName: lookupFunction,
	}
	for _, s := range m.Sessions() {
		if !s.Expired {
			a.sessions[s.ID] = newSession(s, now)
		}
	}
	a.syncSlots = newSyncSlots(a.sessions)
	for _, override := range m.Overrides() {
		a.pauses.applyOverride(override)
	}
	for c := range m.Unfinished() {
		a.onCallChanged(fsm.Change{Call: c}, now, true)
	}
	a.tick(now)
	return a
}

// applyChanges updates the assigner with the changes of one log entry. Entries that it has already seen are
// ignored.
func (a *assigner) applyChanges(index uint64, changes []fsm.Change, now time.Time) {
	if index <= a.applied {
		return
	}
	a.applied = index
	for _, c := range changes {
		switch c.Topic {
		case fsm.TopicCall:
			a.onCallChanged(c, now, false)
		case fsm.TopicSession:
			a.onSessionChanged(*c.Session, now)
		case fsm.TopicOverride:
			a.onOverrideChanged(*c.Override, now)
			a.factsChangedIndex = index
		case fsm.TopicLock:
			if c.Lock.Session == 0 {
				a.factsChangedIndex = index
			}
		case fsm.TopicKind:
			if c.Kind.Kind == job.Kind.Number {
				a.jobsChangedIndex = index
			}
		case fsm.TopicUpload:
			a.uploads.onUploadChanged(*c.Upload, now)
		}
	}
}

// onCallChanged handles the new state of a call. loading is true if the call was found in the state machine
// when the node became leader, and did not just change.
func (a *assigner) onCallChanged(c fsm.Change, now time.Time, loading bool) {
	q := a.getOrCreateQueue(c.Call.Function, now)
	a.updateCounts(q, c)
	a.trackExpiry(c.Call, now)
	current := a.attempts[c.Call.ID]
	switch c.Call.State {
	case fsm.Running:
		a.onAttemptStarted(q, c.Call, now, loading)
		return
	case fsm.Awaiting:
		a.onAttemptAwaiting(q, current, c.Call, now)
		return
	}
	if current != nil {
		a.onAttemptEnded(current, c.Call)
	}
	switch c.Call.State {
	case fsm.Queued:
		if c.From == fsm.Dead { // a redriven call returns to its old position, which may be marked as cancelled
			q.purgeCancelled()
			q.redrivenAt = now
		}
		if p := a.pendingGrants[c.Call.ID]; p != nil && p.direct && current == nil {
			p.seq = c.Call.Seq // the grant follows in the same entry, or will be rolled back
			return
		}
		q.due.Push(queuedCall{c.Call.Seq, c.Call.ID})
		a.markRunnable(q)
	case fsm.Waiting:
		q.waiting.Push(delayedCall{dueTime(c.Call, now), queuedCall{c.Call.Seq, c.Call.ID}})
		a.promoteDueCalls(q, now)
	default:
		delete(a.busySince, c.Call.ID)
		if current == nil && (c.From == fsm.Queued || c.From == fsm.Waiting) {
			if p := a.pendingGrants[c.Call.ID]; p == nil {
				q.cancelled[c.Call.Seq] = struct{}{}
			}
		}
	}
}

// onAttemptStarted handles a committed grant, and queues it for sending to the edge.
func (a *assigner) onAttemptStarted(q *functionQueue, c fsm.Call, now time.Time, loading bool) {
	att := &attempt{Call: c, functionQueue: q, spec: q.Spec, startedAt: now, session: a.sessions[c.Session], sent: loading}
	p := a.pendingGrants[c.ID]
	if p != nil {
		delete(a.pendingGrants, c.ID)
		att.spec, att.holdsSlot, att.countsAsLoad, att.direct = p.spec, true, true, p.direct
	} else {
		q.acquireSlot(c.Replica)
		att.holdsSlot = true
		if att.session != nil {
			att.session.load++
			att.countsAsLoad = true
		}
	}
	if att.spec == nil {
		a.attemptsWithoutSpec++
	}
	att.responsesAtStart = q.responseCount(att.Replica)
	a.attempts[c.ID] = att
	a.setDeadline(att, now)
	if p != nil && p.isOrphan {
		a.finishOrphan(att, q, now)
		return
	}
	if att.session == nil {
		a.finishAttempt(att, noResponseResult("edge lost"), now)
		return
	}
	att.session.addAttempt(att)
	if loading {
		return
	}
	if att.session.stream == nil || att.session.stream.closed {
		a.finishAttempt(att, releasedResult("edge has no stream"), now)
		return
	}
	if att.direct {
		att.sendStarted, att.sent = true, true
		return
	}
	att.session.send(outboundItem{grant: att})
}

// onAttemptAwaiting handles a call whose function responded with 202. The call keeps its concurrency slot but
// no longer belongs to a session.
func (a *assigner) onAttemptAwaiting(q *functionQueue, att *attempt, c fsm.Call, now time.Time) {
	if att == nil {
		att = &attempt{functionQueue: q, spec: q.Spec, holdsSlot: true}
		if att.spec == nil {
			a.attemptsWithoutSpec++
		}
		q.acquireSlot(c.Replica)
		a.attempts[c.ID] = att
	} else {
		a.detachFromSession(att, c)
	}
	att.Call, att.finish, att.startedAt = c, nil, now
	if !att.holdsSlot {
		q.acquireSlot(att.Replica)
		att.holdsSlot = true
	}
	a.setDeadline(att, now)
}

// onAttemptEnded releases the resources of an attempt whose end has been committed. after is the call's new
// state.
func (a *assigner) onAttemptEnded(att *attempt, after fsm.Call) {
	delete(a.attempts, att.ID)
	if att.spec == nil {
		a.attemptsWithoutSpec--
	}
	a.detachFromSession(att, after)
	a.releaseSlot(att)
	att.deadline = time.Time{}
}

// detachFromSession removes an attempt from its edge's session. It acknowledges the edge's result, or
// withdraws the grant if the call has changed state without one.
func (a *assigner) detachFromSession(att *attempt, after fsm.Call) {
	s := att.session
	if s == nil {
		return
	}
	s.removeAttempt(att)
	a.releaseEdgeLoad(att)
	switch {
	case att.resultUnacked && att.finish != nil && isResultOf(att.finish, after):
		s.send(newResultAck(att.ID, att.Fence, codeOK))
	case att.resultUnacked:
		s.send(newResultAck(att.ID, att.Fence, codeStale))
	case att.sent || att.sendStarted:
		s.send(newWithdrawal(att.ID, att.Fence, "call has moved on to "+stateName(after.State)))
	}
	att.session = nil
	att.resultUnacked = false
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

func (a *assigner) releaseSlot(att *attempt) {
	if att.holdsSlot {
		att.holdsSlot = false
		att.functionQueue.releaseSlot(att.Replica)
		a.markRunnable(att.functionQueue)
	}
}

func (a *assigner) releaseEdgeLoad(att *attempt) {
	if att.countsAsLoad {
		att.countsAsLoad = false
		att.session.load--
	}
}

// finishAttempt decides the outcome of an attempt and schedules its Finish for the next batch. It does
// nothing if the outcome is already decided.
//
// The concurrency slot is released immediately, whether or not the proposal succeeds, because the attempt is
// over. There are two exceptions: a call that awaits a callback keeps its slot, and a released call keeps it
// until it is back at the head of its queue, so that no later call overtakes it.
func (a *assigner) finishAttempt(att *attempt, e attemptResult, now time.Time) {
	if att.finish != nil {
		return
	}
	f := att.decideFinish(a.observeResult(att, e, now), e, now)
	f.ID, f.Fence = att.ID, att.Fence
	att.finish = &f
	a.attemptsToFinish = append(a.attemptsToFinish, att)
	if f.Outcome != raftcmd.OutcomeAwaiting && f.Outcome != raftcmd.OutcomeReleased {
		a.releaseSlot(att)
	}
	if att.session != nil {
		a.releaseEdgeLoad(att)
	}
}

// observeResult records whether the result shows the function to be busy, and returns the retry policy to
// apply to it.
func (a *assigner) observeResult(att *attempt, e attemptResult, now time.Time) retryPolicy {
	policy := a.retryPolicyFor(att)
	if e.outcome == wire.TryOutcome_TRY_OUTCOME_RELEASED {
		return policy // the function has not seen the call
	}
	isBusy := policy.isBusyResponse(e)
	if att.holdsSlot {
		att.functionQueue.updateThrottle(att.Replica, att.responsesAtStart, e, isBusy, now)
	}
	since, wasBusy := a.busySince[att.ID]
	switch {
	case !isBusy && wasBusy:
		delete(a.busySince, att.ID)
	case isBusy && wasBusy:
		policy.busyDuration = now.Sub(since)
	case isBusy && e.retryAfter <= 0:
		a.busySince[att.ID] = now
	}
	return policy
}

func (a *assigner) retryPolicyFor(att *attempt) retryPolicy {
	policy := retryPolicy{
		id: att.ID, spec: att.spec, attempts: att.Attempts, maxAttempts: att.MaxAttempts, retainResponse: att.KeepResult,
		expiresAtMs: a.pauses.extendExpiry(att.Call.Function, att.EnqueuedUnixMs, att.ExpireUnixMs),
	}
	if policy.spec == nil {
		policy.spec = att.functionQueue.Spec
	}
	return policy
}

func (a *assigner) setDeadline(att *attempt, now time.Time) {
	spec := att.spec
	if spec == nil {
		spec = att.functionQueue.Spec
	}
	att.deadline = now.Add(attemptTimeout(spec))
	if att.State == fsm.Running {
		att.deadline = att.deadline.Add(timeoutGrace)
	}
	a.deadlines.Push(attemptDeadline{att.deadline, att})
	if a.deadlines.Len() > 2*len(a.attempts)+1024 {
		a.compactDeadlines()
	}
}

// compactDeadlines removes obsolete entries from the heap. They accumulate because most attempts end long
// before their deadline.
func (a *assigner) compactDeadlines() {
	a.deadlines.Drain()
	for _, att := range a.attempts {
		a.deadlines.Push(attemptDeadline{att.deadline, att})
	}
}

// tick does the time-driven work: it times out attempts, sessions, calls and uploads, and finds calls that
// have become due. The timing is exact if tick is called at nextTickTime.
func (a *assigner) tick(now time.Time) {
	for a.deadlines.Len() > 0 && !a.deadlines.Top().at.After(now) {
		d := a.deadlines.Pop()
		if d.attempt.deadline != d.at || a.attempts[d.ID] != d.attempt {
			continue
		}
		awaited := "result"
		if d.State == fsm.Awaiting {
			awaited = "callback"
		}
		text := fmt.Sprintf(
			"no %s within %s (DefaultAsync.HttpTimeout of SlimFaas/Configuration)",
			awaited, attemptTimeout(a.retryPolicyFor(d.attempt).spec),
		)
		a.finishAttempt(d.attempt, noResponseResult(text), now)
	}
	for a.queueTimers.Len() > 0 && !a.queueTimers.Top().at.After(now) {
		w := a.queueTimers.Pop()
		if w.functionQueue.timerAt != w.at {
			continue
		}
		w.functionQueue.timerAt = time.Time{}
		w.functionQueue.pruneAvoided(now)
		a.promoteDueCalls(w.functionQueue, now)
		a.markRunnable(w.functionQueue)
	}
	a.expireCalls(now)
	a.rotateSlots(now)
	a.uploads.tick(now)
	if !a.nextSessionExpiry.After(now) {
		a.expireSessions(now)
	}
}

func (a *assigner) expireSessions(now time.Time) {
	a.nextSessionExpiry = now.Add(time.Minute)
	for _, s := range a.sessions {
		if s.expiring {
			continue
		}
		end := s.lastSeen.Add(s.ttl())
		if end.After(now) {
			a.nextSessionExpiry = minTime(a.nextSessionExpiry, end)
			continue
		}
		s.expiring = true
		a.sessionsToExpire = append(a.sessionsToExpire, s)
	}
}

// nextTickTime returns the next time at which tick has work to do.
func (a *assigner) nextTickTime() time.Time {
	at := a.nextSessionExpiry
	if a.deadlines.Len() > 0 {
		at = minTime(at, a.deadlines.Top().at)
	}
	if a.queueTimers.Len() > 0 {
		at = minTime(at, a.queueTimers.Top().at)
	}
	if a.callExpiries.Len() > 0 {
		at = minTime(at, a.nextCallExpiry)
	}
	if len(a.uploads.byID) > 0 {
		at = minTime(at, a.uploads.nextExpiry)
	}
	if !a.syncSlots.nextRotation.IsZero() {
		at = minTime(at, a.syncSlots.nextRotation)
	}
	return at
}

// recheckWallClock reevaluates everything that depends on the wall clock, in case the clock has been
// adjusted.
func (a *assigner) recheckWallClock(now time.Time) {
	for _, q := range a.queues {
		if q.waiting.Len() > 0 {
			a.promoteDueCalls(q, now)
		}
	}
	a.expireCalls(now)
}

// promoteDueCalls makes the waiting calls that have become due eligible for a grant, and sets a timer for the
// next one.
func (a *assigner) promoteDueCalls(q *functionQueue, now time.Time) {
	nowMs := now.UnixMilli()
	moved, next := q.promoteDue(nowMs)
	if moved {
		a.markRunnable(q)
	}
	if next > 0 {
		a.scheduleQueueTimer(q, now.Add(time.Duration(next-nowMs)*time.Millisecond))
	}
}

func (a *assigner) scheduleQueueTimer(q *functionQueue, at time.Time) {
	if q.timerAt.IsZero() || at.Before(q.timerAt) {
		q.timerAt = at
		a.queueTimers.Push(queueTimer{at, q})
	}
}

// markRunnable adds a function's queue to the runnable list if it has due calls.
func (a *assigner) markRunnable(q *functionQueue) {
	if !q.runnable && q.due.Len() > 0 {
		q.runnable = true
		a.runnable = append(a.runnable, q)
	}
}

func (a *assigner) getOrCreateQueue(name string, now time.Time) *functionQueue {
	q, ok := a.queues[name]
	if !ok {
		q = newFunctionQueue(name)
		a.queues[name] = q
		if f, known := a.lookupFunction(name); known {
			q.Function = f
		} else {
			q.missingSince = now
		}
	}
	return q
}

// setFunction applies a change of the function table. known is false if the function is not in the table.
func (a *assigner) setFunction(f Function, known bool, now time.Time) {
	a.planSlots(now, f.tableName())
	q, ok := a.queues[f.Name]
	if !ok {
		return // the settings are read when the first call arrives
	}
	if q.tableName() != f.tableName() {
		q.countsChanged, a.demandUrgent = true, true // report the calls to the scaler under the new name
	}
	if !known {
		q.Function = Function{Name: f.Name}
		if q.missingSince.IsZero() {
			q.missingSince = now
		}
		return
	}
	q.Function, q.missingSince = f, time.Time{}
	clear(q.avoidUntil)
	for name := range q.throttles {
		if !q.isReplicaReady(name) { // a different replica may come back under the same name
			delete(q.throttles, name)
		}
	}
	if a.attemptsWithoutSpec > 0 {
		a.applySettings(q, f.Spec)
	}
	a.markRunnable(q)
}

// applySettings sets the settings and deadlines of attempts that were loaded before their function was in the
// table.
func (a *assigner) applySettings(q *functionQueue, spec *function.Specification) {
	for _, att := range a.attempts {
		if att.functionQueue == q && att.spec == nil {
			att.spec = spec
			a.attemptsWithoutSpec--
			if att.finish == nil {
				a.setDeadline(att, att.startedAt)
			}
		}
	}
}

// markTableSynced records that the function table is complete, which allows grants to be made.
func (a *assigner) markTableSynced(now time.Time) {
	a.tableSynced = true
	a.planAllSlots(now)
	for _, q := range a.queues {
		a.markRunnable(q)
	}
}

func minTime(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
