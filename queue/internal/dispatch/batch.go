package dispatch

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxBatchCommands is the maximum number of commands in one batch. It is half of what the Raft node puts in a log
// entry, to leave space for other proposals.
const maxBatchCommands = 512

// batch is one proposal of the assigner to the Raft log. Its grants each permit an edge to make one attempt to deliver
// a call. An attempt holds a slot, one unit of its function's concurrency limit. The Finish commands, which end
// attempts, come first, so that the grants that follow may use the slots they free.
type batch struct {
	commands         []raftcmd.Command // one per element of the slices below, in the order of the fields
	finishedAttempts []*attempt
	expiredSessions  []*session
	expiredCalls     []callExpiry
	// uploadDrops are the partly or fully uploaded request bodies that timed out before a call claimed them.
	uploadDrops []*trackedUpload
	grants      []*pendingGrant
	// canWait means that no call is held up if the batch waits to share the log entry of the next submission.
	canWait bool
}

// takeBatch collects the commands of the next proposal. It returns a batch without commands if there is
// nothing to propose.
func (a *assigner) takeBatch(now time.Time) batch {
	var b batch
	n := min(len(a.attemptsToFinish), maxBatchCommands)
	for _, att := range a.attemptsToFinish[:n] {
		if a.attempts[att.ID] != att || att.finishCommand == nil {
			continue // the attempt has since ended in another way
		}
		b.finishedAttempts = append(b.finishedAttempts, att)
		b.commands = append(b.commands, *att.finishCommand)
	}
	a.attemptsToFinish = dropFirst(a.attemptsToFinish, n)

	n = min(len(a.sessionsToExpire), maxBatchCommands-len(b.commands))
	for _, s := range a.sessionsToExpire[:n] {
		b.expiredSessions = append(b.expiredSessions, s)
		b.commands = append(b.commands, raftcmd.EndSession{Session: s.ID, Expired: true})
	}
	a.sessionsToExpire = dropFirst(a.sessionsToExpire, n)

	n = min(len(a.callsToExpire), maxBatchCommands-len(b.commands))
	for _, c := range a.callsToExpire[:n] {
		b.expiredCalls = append(b.expiredCalls, c)
		b.commands = append(b.commands, raftcmd.Expire{ID: c.id, Error: cmp.Or(c.reason, expiredErrorText)})
	}
	a.callsToExpire = dropFirst(a.callsToExpire, n)

	drops, commands := a.uploads.takeDrops(maxBatchCommands - len(b.commands))
	b.uploadDrops, b.commands = drops, append(b.commands, commands...)

	// Orphan grants are for the calls of functions that were deleted long ago. They start an attempt only so that it
	// can be finished at once, which turns the call into a dead letter.
	n = min(len(a.orphanGrants), maxBatchCommands-len(b.commands))
	b.grants = append(b.grants, a.orphanGrants[:n]...)
	a.orphanGrants = dropFirst(a.orphanGrants, n)
	b.grants = append(b.grants, a.assignCalls(now, maxBatchCommands-len(b.commands)-n)...)
	for _, pending := range b.grants {
		b.commands = append(b.commands, raftcmd.Grant{
			ID:          pending.id,
			Session:     pending.session.ID,
			Replica:     pending.replica,
			MaxAttempts: maxAttempts(pending.spec),
		})
	}
	// A runnable queue waits for an edge's capacity, which the commit frees.
	b.canWait = len(b.commands) == len(b.finishedAttempts) && len(a.runnableQueues) == 0 &&
		!slices.ContainsFunc(b.finishedAttempts, (*attempt).mustFinishAtOnce)
	return b
}

// assignCalls creates up to limit grants for due calls. Functions are served round-robin. Within a function
// takeNext chooses the call and its replica, and the least loaded edge delivers it.
func (a *assigner) assignCalls(now time.Time, limit int) []*pendingGrant {
	// Grant nothing until the function table, which holds the functions' settings and replicas, has been
	// received in full. After that, visit the runnable queues: those that may have a call to grant.
	if !a.tableSynced {
		return nil
	}
	var grants []*pendingGrant
	visitedCount := 0
	for visitedCount < len(a.runnableQueues) && len(grants) < limit {
		edge := a.pickEdge(false)
		if edge == nil {
			break
		}
		q := a.runnableQueues[visitedCount]
		visitedCount++
		q.isRunnable = false
		if !q.rate.allows(now) {
			if !q.rate.isInvalid {
				a.scheduleQueueTimer(q, q.rate.nextAt())
			}
			continue
		}
		call, replica, ok := q.takeNext(now)
		if !ok {
			q.rate.noteNoAttempt(now, q.usedSlots > 0 && q.hasDueCalls())
			if retryAt := q.nextReplicaUsableAt(now); !retryAt.IsZero() {
				a.scheduleQueueTimer(q, retryAt)
			}
			continue // the queue becomes runnable again when a slot is released or the function changes
		}
		// Prefer the edge to which the worker is connected, to save a hop.
		if workerEdge := a.edgeForWorker(q, replica); workerEdge != nil {
			edge = workerEdge
		}
		if _, isBroadcast := a.withheldBroadcasts[call.id]; isBroadcast {
			edge = a.pickEdge(true)
		}
		if edge == nil {
			a.postponeBroadcast(q, call, now)
			continue
		}
		q.rate.take(call.id, now, q.dueCount() > 0)
		q.acquireSlot(replica, call.seq)
		q.noteProbe(replica, call.seq, now)
		edge.load++
		pending := &pendingGrant{queuedCall: call, functionQueue: q, replica: replica, session: edge, spec: q.Spec}
		a.pendingGrants[call.id] = pending
		grants = append(grants, pending)
		a.markRunnable(q)
	}
	a.runnableQueues = dropFirst(a.runnableQueues, visitedCount)
	return grants
}

// pickEdge returns the least loaded edge that has spare capacity, or nil if all edges are full. If isForBroadcast is
// true, it considers only edges that support broadcasts.
func (a *assigner) pickEdge(isForBroadcast bool) *session {
	var leastLoaded *session
	for i := range a.connectedEdges {
		edge := a.connectedEdges[(i+a.edgeCursor)%len(a.connectedEdges)]
		if edge.isExpiring || edge.stream == nil || edge.stream.closed || edge.load >= int(edge.capacity) ||
			(isForBroadcast && !edge.supportsBroadcasts) {
			continue
		}
		if leastLoaded == nil || edge.load < leastLoaded.load {
			leastLoaded = edge
		}
	}
	// Start the next search at the next edge, so that equally loaded edges take turns.
	a.edgeCursor++
	return leastLoaded
}

// onBatchCommitted handles the results of a committed batch, one per command. It deals only with rejected
// commands, because the assigner has already seen the state changes that the others caused.
func (a *assigner) onBatchCommitted(b batch, results []fsm.Result, now time.Time) {
	results = slices.Clip(results)
	for i, att := range b.finishedAttempts {
		a.onFinishResult(att, results[i], now)
	}
	results = results[len(b.finishedAttempts):]
	for i, s := range b.expiredSessions {
		if results[i].Code != fsm.OK {
			a.removeSession(s, now)
		}
	}
	results = results[len(b.expiredSessions):]
	// Rejected call expiries and upload drops need no handling. A call that could not be expired is running
	// or has already finished, and its age is checked again if it returns to the queue. An upload that could
	// not be dropped has received another part or no longer exists.
	results = results[len(b.expiredCalls)+len(b.uploadDrops):]
	for i, pending := range b.grants {
		if results[i].Code != fsm.OK {
			pending.functionQueue.rate.refund(pending.id)
			// The code Stale means that the edge's session has ended while the call still waits, so the call
			// is requeued. With any other code, the call is no longer waiting.
			a.rollBackGrant(pending, results[i].Code == fsm.Stale)
		}
	}
}

// onFinishResult handles the result of a Finish command, which matters only if the command was rejected. That
// happens in two cases. If the call changed state in another way, that change has already ended the attempt.
// If the command tried to requeue a call that already awaits a callback (the function's later report of the
// result), the attempt continues: it holds a slot again, and its timeout restarts.
func (a *assigner) onFinishResult(att *attempt, result fsm.Result, now time.Time) {
	if result.Code == fsm.OK || a.attempts[att.ID] != att || att.finishCommand == nil {
		return
	}
	att.finishCommand = nil
	// If the edge still waits for its result to be acknowledged, tell it that the result no longer applies
	// (codeStale). Fence, the fencing token, identifies the attempt.
	if att.resultUnacked && att.session != nil {
		att.session.send(newResultAck(att.ID, att.Fence, codeStale))
		att.resultUnacked = false
	}
	if !att.holdsSlot {
		att.functionQueue.acquireSlot(att.Replica, att.Seq)
		att.holdsSlot = true
	}
	a.setDeadline(att, now)
}

// onBatchFailed handles a batch that was not committed, or whose outcome is unknown. All of its commands are
// proposed again, and the state machine rejects any that were in fact committed.
func (a *assigner) onBatchFailed(b batch) {
	for _, att := range b.finishedAttempts {
		if a.attempts[att.ID] == att && att.finishCommand != nil {
			a.attemptsToFinish = append(a.attemptsToFinish, att)
		}
	}
	for _, s := range b.expiredSessions {
		if a.sessions[s.ID] == s {
			a.sessionsToExpire = append(a.sessionsToExpire, s)
		}
	}
	a.callsToExpire = append(a.callsToExpire, b.expiredCalls...)
	a.uploads.requeueDrops(b.uploadDrops)
	for _, pending := range b.grants {
		a.rollBackGrant(pending, true)
	}
}

// rollBackGrant releases the slot of a grant that did not take effect. If requeue is true, the call returns
// to its queue.
func (a *assigner) rollBackGrant(pending *pendingGrant, requeue bool) {
	if a.pendingGrants[pending.id] != pending {
		return
	}
	delete(a.pendingGrants, pending.id)
	pending.session.load--
	pending.functionQueue.releaseSlot(pending.replica, pending.seq)
	if pending.callHasChanged {
		requeue = pending.callMayStart
	}
	if requeue {
		pending.functionQueue.pushDue(pending.queuedCall)
	}
	a.markRunnable(pending.functionQueue)
}

// dropFirst returns s without its first n elements. It releases the backing array if no elements remain.
func dropFirst[T any](s []T, n int) []T {
	if n == len(s) {
		return nil
	}
	clear(s[:n])
	return s[n:]
}
