package dispatch

import (
	"cmp"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/priority"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// replicaSkipDuration is how long a replica is skipped after an edge has released a call meant for it, that is, given
// the call back unsent.
const replicaSkipDuration = 200 * time.Millisecond

// assigner makes the Raft leader's scheduling decisions. Chiefly it issues grants, each of which permits one
// edge to make one attempt to deliver a call. It holds the state that is not replicated: per-function queues,
// concurrency slots (an attempt holds one, which counts against its function's concurrency limits), session
// timers, and the commands to propose next. It is built from the state machine when the node becomes leader,
// and then follows every change.
//
// The function table lists the deployed functions with their replicas and their settings, which the code calls the
// spec.
//
// Apart from the send queues of edge streams, the assigner has no side effects: the time is an argument,
// nothing blocks, and its owner does the locking.
type assigner struct {
	appliedIndex   uint64 // log index of the last change seen
	tableSynced    bool   // grants, results and timeouts wait until the function table has been complete once
	queues         map[string]*functionQueue
	runnableQueues []*functionQueue // queues that may have a call to grant, in round-robin order
	attempts       map[raftcmd.ID]*attempt
	// pendingGrants holds the grants that are decided but not committed yet, by call ID.
	pendingGrants  map[raftcmd.ID]*pendingGrant
	sessions       map[uint64]*session
	connectedEdges []*session
	edgeCursor     int // rotates the starting point of pickEdge
	// lastDirectGrantID is the call for which tryReserveDirectGrant last succeeded.
	lastDirectGrantID raftcmd.ID

	attemptsToFinish []*attempt // ended attempts whose outcome (a raftcmd.Finish) has yet to be proposed
	sessionsToExpire []*session
	// An orphan is a call whose function was deleted long ago. Its grant is never sent to an edge: the
	// attempt is finished as soon as it starts, which makes the call a dead letter.
	orphanGrants        []*pendingGrant
	callsToExpire       []callExpiry // calls that have exceeded their maximum age
	deadlines           priority.Heap[attemptDeadline]
	queueTimers         priority.Heap[queueTimer]
	callExpiries        priority.Heap[callExpiry] // calls that have a maximum age
	expiryTrackedCalls  map[raftcmd.ID]struct{}   // the unfinished calls in callExpiries
	nextCallExpiryAt    time.Time                 // when the earliest of callExpiries is due, on the monotonic clock
	firstBusyResponseAt map[raftcmd.ID]time.Time  // each call's first busy response (e.g. 429) without Retry-After
	withheldBroadcasts  map[raftcmd.ID]struct{}   // the unfinished calls that were withheld from an older edge
	hadSucceeded        map[string]bool           // by function: a call had succeeded before this node became leader
	lastAttemptAt       map[string]time.Time      // by function, from before its queue was created
	leaderSince         time.Time
	failedResponses     failedResponses
	// uploads times out large request bodies that an edge has stopped sending in parts.
	uploads uploadTracker
	// syncSlots divides the concurrency limits for synchronous calls, which bypass the queue, among the
	// edges. These slots are separate from those that attempts hold.
	syncSlots           syncSlots
	nextSessionExpiryAt time.Time // no session expires earlier; zero means check now

	demandReportUrgent bool // a call count reached or left zero since the scalers were last told the counts
	// The next two fields hold changes of which the scalers have not been notified yet. An override is a
	// replica count that an operator has set. A lock is held by a session, and other scalers may be waiting
	// for it.
	overrideOrLockChangedIndex uint64 // log index of the last override change or lock release, or 0
	jobsChangedIndex           uint64 // log index of the last job change, or 0
	attemptsWithoutSpec        int    // number of attempts whose function settings are not known yet
	limits                     Limits
	lookupFunction             func(name string) (Function, bool)
	// lookupByTableName is like lookupFunction, but takes a function's name in the function table, which
	// edges use, instead of the name under which its calls are stored.
	lookupByTableName func(name string) (Function, bool)
}

// newAssigner builds an assigner from the state machine. lookupFunction returns a function's settings and
// must not block.
func newAssigner(
	m *fsm.Machine, now time.Time, lookupFunction func(string) (Function, bool), tableSynced bool, limits Limits,
) *assigner {
	a := &assigner{
		appliedIndex:        m.AppliedIndex(),
		tableSynced:         tableSynced,
		queues:              map[string]*functionQueue{},
		attempts:            map[raftcmd.ID]*attempt{},
		pendingGrants:       map[raftcmd.ID]*pendingGrant{},
		sessions:            map[uint64]*session{},
		deadlines:           priority.New(func(a, b attemptDeadline) bool { return a.at.Before(b.at) }),
		queueTimers:         priority.New(func(a, b queueTimer) bool { return a.at.Before(b.at) }),
		expiryTrackedCalls:  map[raftcmd.ID]struct{}{},
		callExpiries:        priority.New(func(a, b callExpiry) bool { return a.atMs < b.atMs }),
		firstBusyResponseAt: map[raftcmd.ID]time.Time{},
		withheldBroadcasts:  map[raftcmd.ID]struct{}{},
		hadSucceeded:        map[string]bool{},
		lastAttemptAt:       map[string]time.Time{},
		leaderSince:         now,
		demandReportUrgent:  true,
		limits:              limits,
		uploads:             newUploadTracker(m, now, limits.UploadIdleTimeout),
		lookupFunction:      lookupFunction,
		lookupByTableName:   lookupFunction,
	}
	for _, s := range m.Sessions() {
		if !s.Expired {
			a.sessions[s.ID] = newSession(s, now)
		}
	}
	a.syncSlots = newSyncSlots(a.sessions)
	for _, f := range m.Counters() {
		a.hadSucceeded[f.Function] = f.Succeeded > 0
		if atMs := m.LastAttemptUnixMs(f.Function); atMs != 0 {
			a.lastAttemptAt[f.Function] = now.Add(min(0, time.UnixMilli(atMs).Sub(now)))
		}
	}
	for c := range m.UnfinishedCalls() {
		a.onCallChanged(fsm.Change{Call: c}, now, true)
	}
	a.tick(now)
	return a
}

// applyChanges updates the assigner with the changes of one log entry. Entries that it has already seen are
// ignored.
func (a *assigner) applyChanges(index uint64, changes []fsm.Change, now time.Time) {
	if index <= a.appliedIndex {
		return
	}
	a.appliedIndex = index
	var retried []fsm.Call
	for _, c := range changes {
		switch c.Topic {
		case fsm.TopicCall:
			a.onCallChanged(c, now, false)
		case fsm.TopicRetry:
			retried = append(retried, c.Call)
		case fsm.TopicSession:
			a.onSessionChanged(*c.Session, now)
		case fsm.TopicOverride:
			a.overrideOrLockChangedIndex = index
		case fsm.TopicLock:
			// Scalers that wait for a lock need to know only when it is released, which sets its Session to
			// 0.
			if c.Lock.Session == 0 {
				a.overrideOrLockChangedIndex = index
			}
		case fsm.TopicKind:
			if c.KindChange.Kind == job.Kind.Number {
				a.jobsChangedIndex = index
			}
		case fsm.TopicUpload:
			a.uploads.onUploadChanged(*c.Upload, now)
		}
	}
	if len(retried) > 0 {
		a.retryNow(retried, now)
	}
}

// onCallChanged handles the new state of a call. isInitialLoad is true if the call was found in the state
// machine when the node became leader, and did not just change.
func (a *assigner) onCallChanged(c fsm.Change, now time.Time, isInitialLoad bool) {
	q := a.getOrCreateQueue(c.Call.Function, now)
	a.updateCounts(q, c)
	a.trackExpiry(c.Call, now)
	q.updateHistory(&c.Call, isInitialLoad)
	if c.Call.OrderingKey != 0 {
		q.keys.update(&c, now)
	}
	currentAttempt := a.attempts[c.Call.ID]
	switch c.Call.State {
	case fsm.Running:
		a.onAttemptStarted(q, c.Call, now, isInitialLoad)
		return
	case fsm.AwaitingCallback:
		a.onAwaitingCallback(q, currentAttempt, c.Call, now)
		return
	}
	if currentAttempt != nil {
		a.onAttemptEnded(currentAttempt, c.Call)
	}
	isWaiting := c.Call.State == fsm.Queued || c.Call.State == fsm.Delayed
	if !isWaiting {
		delete(a.firstBusyResponseAt, c.Call.ID)
		delete(a.withheldBroadcasts, c.Call.ID)
		a.failedResponses.remove(c.Call.ID)
	}
	if c.Call.State == fsm.Succeeded || (c.Call.State == fsm.Dead && currentAttempt != nil) {
		q.stall = stall{}
	}
	if c.PreviousState == fsm.Dead {
		q.deadLettersRequeuedAt = now
	}
	if isWaiting && (c.PreviousState == fsm.Dead || currentAttempt != nil) {
		// A call that returns keeps its sequence number, and q may still have its old heap entry, marked in
		// cancelledSeqs. Purge both, or the mark could hide the new entry.
		if _, hasEntry := q.cancelledSeqs[c.Call.Seq]; hasEntry {
			q.purgeCancelled()
		}
	}
	mayStart := isWaiting && !c.Call.IsBlocked
	wasInHeap := (c.PreviousState == fsm.Queued || c.PreviousState == fsm.Delayed) && !c.WasBlocked
	switch pending := a.pendingGrants[c.Call.ID]; {
	case pending != nil && currentAttempt == nil:
		// The call stays out of the heaps unless its grant is rolled back. A direct grant follows its Accept in the same
		// log entry, and learns the sequence number here.
		pending.seq = c.Call.Seq
		pending.callHasChanged = true
		pending.callMayStart = mayStart
	case mayStart:
		a.enqueue(q, &c, now)
	case wasInHeap:
		q.markCancelled(c.Call.Seq)
		a.markRunnable(q) // a replica may have been reserved for the call
	}
}

// enqueue puts a waiting call that is not blocked into one of its function's heaps.
func (a *assigner) enqueue(q *functionQueue, c *fsm.Change, now time.Time) {
	call := queuedCall{c.Call.Seq, c.Call.ID}
	if c.WasBlocked && q.consumeCancelled(call.seq) { // its entry from before it lost its key is valid again
		a.promoteDueCalls(q, now)
		a.markRunnable(q)
		return
	}
	if c.Call.State == fsm.Delayed {
		dueAtMs := dueTimeMs(c.Call, now)
		if interrupted := q.interruptedCalls[call.seq]; interrupted != nil && now.Before(interrupted.settledAt) {
			dueAtMs = max(dueAtMs, interrupted.settledAt.UnixMilli())
		}
		q.delayedCalls.Push(delayedCall{dueAtMs, call})
		a.promoteDueCalls(q, now)
		return
	}
	q.pushDue(call)
	a.markRunnable(q)
	if c.WasBlocked {
		a.expireUnblockedOrphan(q, &c.Call, now)
	}
}

// onAttemptStarted handles a committed grant, and queues it for sending to the edge.
func (a *assigner) onAttemptStarted(q *functionQueue, c fsm.Call, now time.Time, isInitialLoad bool) {
	att := &attempt{
		Call:             c,
		functionQueue:    q,
		spec:             q.Spec,
		timeoutStartedAt: now,
		session:          a.sessions[c.Session],
		grantSent:        isInitialLoad,
	}
	if !isInitialLoad {
		att.startedAt = now
	}
	pending := a.pendingGrants[c.ID]
	if pending != nil {
		delete(a.pendingGrants, c.ID)
		att.spec = pending.spec
		att.holdsSlot = true
		att.countsAsLoad = true
		att.isDirectGrant = pending.isDirectGrant
		att.overlapsPrevious = pending.overlapsPrevious
	} else {
		if !isInitialLoad { // the grant was committed after it had been rolled back, which has requeued the call
			q.markCancelled(c.Seq)
		}
		q.acquireSlot(c.Replica, c.Seq)
		att.holdsSlot = true
		if att.session != nil {
			att.session.load++
			att.countsAsLoad = true
		}
	}
	if att.spec == nil {
		a.attemptsWithoutSpec++
	}
	a.attempts[c.ID] = att
	a.setDeadline(att, now)
	if pending != nil && pending.isOrphan {
		a.finishOrphan(att, q, now)
		return
	}
	if att.session == nil {
		a.finishAttempt(att, noResponseResult("edge lost"), now)
		return
	}
	att.session.addAttempt(att)
	if isInitialLoad {
		return
	}
	if att.session.stream == nil || att.session.stream.closed {
		a.finishAttempt(att, releasedResult("edge has no stream"), now)
		return
	}
	if att.isDirectGrant {
		att.grantSendStarted = true
		att.grantSent = true
		return
	}
	att.session.send(outboundItem{grant: att})
}

// onAwaitingCallback handles a call whose function responded with 202. The call keeps its concurrency slot but
// no longer belongs to a session.
func (a *assigner) onAwaitingCallback(q *functionQueue, att *attempt, c fsm.Call, now time.Time) {
	if att == nil {
		att = &attempt{functionQueue: q, spec: q.Spec, holdsSlot: true}
		if att.spec == nil {
			a.attemptsWithoutSpec++
		}
		q.acquireSlot(c.Replica, c.Seq)
		a.attempts[c.ID] = att
	} else {
		a.detachFromSession(att, c)
	}
	att.Call = c
	att.finishCommand = nil
	att.timeoutStartedAt = now
	if !att.holdsSlot {
		q.acquireSlot(att.Replica, att.Seq)
		att.holdsSlot = true
	}
	a.setDeadline(att, now)
}

// onAttemptEnded releases the resources of an attempt whose end has been committed.
func (a *assigner) onAttemptEnded(att *attempt, updatedCall fsm.Call) {
	delete(a.attempts, att.ID)
	delete(att.functionQueue.formerInstances, att)
	if att.spec == nil {
		a.attemptsWithoutSpec--
	}
	a.detachFromSession(att, updatedCall)
	a.releaseSlot(att)
	att.deadline = time.Time{}
}

// detachFromSession removes an attempt from its edge's session. It acknowledges the edge's result, or
// withdraws the grant if the call has changed state without one.
func (a *assigner) detachFromSession(att *attempt, updatedCall fsm.Call) {
	s := att.session
	if s == nil {
		return
	}
	s.removeAttempt(att)
	a.releaseEdgeLoad(att)
	switch {
	case att.resultUnacked && att.finishCommand != nil && isResultOf(att.finishCommand, updatedCall):
		s.send(newResultAck(att.ID, att.Fence, codeOK))
	case att.resultUnacked:
		s.send(newResultAck(att.ID, att.Fence, codeStale))
	case att.grantSent || att.grantSendStarted:
		s.send(newWithdrawal(att.ID, att.Fence, "call has moved on to "+stateName(updatedCall.State)))
	}
	att.session = nil
	att.resultUnacked = false
}

// isResultOf reports whether updatedCall is in the state that applying f produces.
func isResultOf(f *raftcmd.Finish, updatedCall fsm.Call) bool {
	if f.Outcome == raftcmd.OutcomeReleased {
		return updatedCall.State == fsm.Queued || updatedCall.State == fsm.Delayed
	}
	return updatedCall.State == stateAfterOutcome[f.Outcome] && updatedCall.LastStatus == f.Status
}

// stateAfterOutcome maps the outcome in a Finish command to the state in which it leaves the call.
var stateAfterOutcome = map[raftcmd.Outcome]fsm.State{
	raftcmd.OutcomeSucceeded:        fsm.Succeeded,
	raftcmd.OutcomeRetry:            fsm.Delayed,
	raftcmd.OutcomePostponed:        fsm.Delayed,
	raftcmd.OutcomeDead:             fsm.Dead,
	raftcmd.OutcomeAwaitingCallback: fsm.AwaitingCallback,
}

func (a *assigner) releaseSlot(att *attempt) {
	if att.holdsSlot {
		att.holdsSlot = false
		att.functionQueue.releaseSlot(att.Replica, att.Seq)
		att.functionQueue.uncountLongAttempt(att)
		a.markRunnable(att.functionQueue)
	}
}

// releaseEdgeLoad removes an attempt from its edge's load, the number of attempts that count against the
// edge's capacity.
func (a *assigner) releaseEdgeLoad(att *attempt) {
	if att.countsAsLoad {
		att.countsAsLoad = false
		att.session.load--
	}
}

// finishAttempt decides the outcome of an attempt and schedules its Finish for the next batch. It does
// nothing if the attempt already has a result.
//
// The concurrency slot is released immediately, whether or not the proposal succeeds, because the attempt is
// over. There are two exceptions: a call that awaits a callback keeps its slot, and a released call keeps it
// until it is back at the head of its queue, so that no later call overtakes it.
func (a *assigner) finishAttempt(att *attempt, result attemptResult, now time.Time) {
	if att.finishCommand != nil || att.heldResult != nil {
		return
	}
	if !a.tableSynced && result.outcome != wire.TryOutcome_TRY_OUTCOME_RELEASED {
		att.heldResult = new(result)
		return
	}
	f := att.decideFinish(a.observeResult(att, result, now), result, now)
	f.ID = att.ID
	f.Fence = att.Fence
	att.finishCommand = &f
	a.failedResponses.record(&f, result.response)
	if f.Outcome == raftcmd.OutcomeReleased {
		att.functionQueue.rate.refund(att.ID)
	}
	att.functionQueue.stall.noteSetback(att, &f, result, now)
	a.attemptsToFinish = append(a.attemptsToFinish, att)
	if f.Outcome != raftcmd.OutcomeAwaitingCallback && f.Outcome != raftcmd.OutcomeReleased {
		a.releaseSlot(att)
	}
	if att.session != nil {
		a.releaseEdgeLoad(att)
	}
}

// observeResult records whether the result shows the function to be busy, and returns the retry policy to
// apply to it. A busy replica may be throttled, so that it gets fewer attempts at once.
func (a *assigner) observeResult(att *attempt, result attemptResult, now time.Time) retryPolicy {
	policy := a.retryPolicyFor(att)
	if result.outcome == wire.TryOutcome_TRY_OUTCOME_RELEASED {
		return policy // the function has not seen the call
	}
	isBusy := policy.isBusyResponse(result)
	q := att.functionQueue
	if !isBusy {
		if att.holdsSlot && result.outcome == wire.TryOutcome_TRY_OUTCOME_ANSWERED {
			q.relaxThrottles(att.Replica, now)
		}
		delete(q.refusals, att.Seq)
	} else if att.holdsSlot && q.tightenThrottles(att, result, now) {
		return policy // the replica was known to be full, so this does not count towards maxBusyDuration
	}
	firstBusyAt, wasBusy := a.firstBusyResponseAt[att.ID]
	switch {
	case !isBusy && wasBusy:
		delete(a.firstBusyResponseAt, att.ID)
	case isBusy && wasBusy:
		policy.busyDuration = now.Sub(firstBusyAt)
	case isBusy && result.retryAfter <= 0:
		a.firstBusyResponseAt[att.ID] = now
	}
	return policy
}

func (a *assigner) retryPolicyFor(att *attempt) retryPolicy {
	spec := cmp.Or(att.spec, att.functionQueue.Spec)
	return retryPolicy{
		callID:             att.ID,
		spec:               spec,
		attemptCount:       att.Attempts,
		maxAttempts:        AttemptLimit(&att.Call, spec),
		furtherDelays:      furtherRetries(&att.Call, spec),
		retainResponse:     att.RetainResponse,
		regularAttemptAtMs: att.RegularAttemptUnixMs,
		expiresAtMs:        att.ExpireUnixMs,
	}
}

// markRunnable adds a function's queue to the runnable list if it has due calls.
func (a *assigner) markRunnable(q *functionQueue) {
	if !q.isRunnable && q.dueCount() > 0 {
		q.isRunnable = true
		a.runnableQueues = append(a.runnableQueues, q)
	}
}

func (a *assigner) getOrCreateQueue(name string, now time.Time) *functionQueue {
	q, ok := a.queues[name]
	if !ok {
		q = newFunctionQueue(name)
		q.wasReached = a.hadSucceeded[name]
		a.queues[name] = q
		if f, isInTable := a.lookupFunction(name); isInTable {
			q.Function = f
		} else {
			q.missingSince = now
		}
		q.rate = rateLimiter{leaderSince: a.leaderSince, lastAt: a.lastAttemptAt[name]}
		q.rate.configure(q.Spec)
	}
	return q
}

// setFunction applies a change of the function table. isInTable is false if the function was removed.
func (a *assigner) setFunction(f Function, isInTable bool, now time.Time) {
	// The change may affect how syncSlots are divided among the edges.
	a.redistributeSlots(now, f.tableName())
	q, ok := a.queues[f.Name]
	if !ok {
		return // the settings are read when the first call arrives
	}
	if q.tableName() != f.tableName() {
		// Report the calls to the scaler under the new name.
		q.countsChanged = true
		a.demandReportUrgent = true
	}
	if !isInTable {
		q.Function = Function{Name: f.Name}
		q.rate.configure(nil)
		if q.missingSince.IsZero() {
			q.missingSince = now
		}
		return
	}
	a.noteStoppingReplicas(q, f)
	q.Function = f
	q.missingSince = time.Time{}
	q.rate.configure(f.Spec)
	clear(q.skipReplicaUntil)
	q.pruneDrops()
	for key := range q.throttles {
		if !q.isReplicaReady(key.replica) { // a different replica may come back under the same name
			delete(q.throttles, key)
		}
	}
	if a.attemptsWithoutSpec > 0 {
		a.fillMissingSpecs(q, f.Spec)
	}
	a.markRunnable(q)
}

// fillMissingSpecs sets the settings and deadlines of attempts that were loaded before their function was in
// the function table.
func (a *assigner) fillMissingSpecs(q *functionQueue, spec *function.Specification) {
	for _, att := range a.attempts {
		if att.functionQueue == q && att.spec == nil {
			att.spec = spec
			a.attemptsWithoutSpec--
			if att.finishCommand == nil {
				a.setDeadline(att, att.timeoutStartedAt)
			}
		}
	}
}

// markTableSynced records that the function table is complete, and catches up on what has waited for it.
func (a *assigner) markTableSynced(now time.Time) {
	if a.tableSynced {
		return
	}
	a.tableSynced = true
	// Divide the syncSlots of every function among the edges.
	a.redistributeAllSlots(now)
	for name, q := range a.queues {
		if f, isInTable := a.lookupFunction(name); isInTable {
			a.setFunction(f, true, now) // the notification of its record may still be on its way
		} else {
			q.missingSince = now
		}
	}
	for _, att := range a.attempts {
		if result := att.heldResult; result != nil {
			att.heldResult = nil
			a.finishAttempt(att, *result, now)
		} else {
			a.setDeadline(att, att.timeoutStartedAt)
		}
	}
}
