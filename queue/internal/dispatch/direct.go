package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// tryReserveDirectGrant prepares to grant the first attempt of a call that is being submitted directly to the
// submitting edge, in the response. It picks a replica, takes a concurrency slot and a unit of the edge's
// capacity, and registers them in pendingGrants. The caller proposes the returned grant together with the
// call. The result is nil if the call cannot start immediately.
//
// sessionID identifies the edge's session with the queue.
func (a *assigner) tryReserveDirectGrant(
	id raftcmd.ID, function string, sessionID uint64, now time.Time,
) *pendingGrant {
	edge := a.sessions[sessionID]
	// The function table must have been received, and no function may have a queued call that could start first. The
	// edge must be connected and have capacity for another attempt; edge.load counts the attempts assigned to it.
	if !a.tableSynced || len(a.runnableQueues) > 0 || edge == nil || edge.isExpiring || edge.stream == nil ||
		edge.stream.closed ||
		edge.load >= int(edge.capacity) {
		return nil
	}
	if a.pendingGrants[id] != nil || a.attempts[id] != nil {
		return nil // the edge has submitted the call again
	}
	q := a.getOrCreateQueue(function, now)
	if q.hasDueCalls() || q.rate.limit != "" { // only assignCalls spaces attempts
		return nil
	}
	q.endIdleThrottles(now)
	replica, ok := q.pickReplica(&q.dueCalls, now, nil)
	if !ok {
		return nil
	}
	// If the worker is not connected to the submitting edge, the call must take the usual way through the queue.
	if workerEdge := a.edgeForWorker(q, replica); workerEdge != nil && workerEdge != edge {
		return nil
	}
	q.acquireSlot(replica, 0)
	q.noteProbe(replica, 0, now)
	edge.load++
	pending := &pendingGrant{
		queuedCall:       queuedCall{id: id},
		functionQueue:    q,
		replica:          replica,
		session:          edge,
		spec:             q.Spec,
		isDirectGrant:    true,
		overlapsPrevious: a.attempts[a.lastDirectGrantID] != nil,
	}
	a.lastDirectGrantID = id
	a.pendingGrants[id] = pending
	return pending
}

// issueDirectGrant returns the grant to send in the response to a submitted call, or nil if the attempt with this
// fencing token is no longer valid. If that response is lost, the edge's heartbeats reveal the missing grant, as for
// any other grant.
func (a *assigner) issueDirectGrant(id raftcmd.ID, fence uint64, now time.Time) *wire.Grant {
	att := a.attempts[id]
	// A finishCommand means that the attempt's outcome is already decided.
	if att == nil || att.Fence != fence || !att.isDirectGrant || att.finishCommand != nil || att.State != fsm.Running {
		return nil
	}
	if att.functionQueue.Spec == nil {
		// A nil Spec means that the function has left the function table. Its name may since have been given
		// to another workload, which must not receive this call. Return the call to its queue without
		// counting the attempt.
		a.finishAttempt(att, releasedResult("the workload was removed from the function table"), now)
		return nil
	}
	a.markSent(att, now)
	return &wire.Grant{
		Id:         id[:],
		Function:   att.functionQueue.tableName(),
		Workload:   att.functionQueue.Workload,
		Fence:      fence,
		Replica:    att.Replica,
		DeadlineMs: uint64(attemptTimeout(a.retryPolicyFor(att).spec).Milliseconds()),
		TryNumber:  att.Attempts,
		MaxTries:   att.announcedMaxAttempts(),
		KeepResult: att.RetainResponse,
	}
}
