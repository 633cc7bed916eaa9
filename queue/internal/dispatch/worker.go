package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// edgeForWorker returns the session of the edge to which a worker is connected, so that the call need not
// pass through a second edge. An edge is a proxy node, and a worker is a replica that connects to one to
// receive calls. edgeForWorker returns nil, meaning that any edge will do, if the replica is not a worker or
// its edge is disconnected or has no capacity for another attempt.
func (a *assigner) edgeForWorker(q *functionQueue, replica string) *session {
	sessionID, isWorker := q.WorkerSessions[replica]
	if !isWorker {
		return nil
	}
	edge := a.sessions[sessionID]
	if edge == nil || edge.isExpiring || edge.stream == nil || edge.stream.closed || edge.load >= int(edge.capacity) {
		return nil
	}
	return edge
}

// finishForWorkerResult returns the Raft command that ends the call's current attempt as if status, an HTTP
// status that a worker has reported separately, were its response. If there is no such attempt, hasAttempt is
// false and only the command's Outcome is meaningful.
func (a *assigner) finishForWorkerResult(
	id raftcmd.ID, function string, status uint32, now time.Time,
) (finish raftcmd.Finish, hasAttempt bool) {
	result := attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: status}
	att := a.attempts[id]
	if att == nil || att.Function != function {
		return decideOutcome(now.UnixMilli(), retryPolicy{
			callID: id, spec: a.getOrCreateQueue(function, now).Spec, attemptCount: 1,
		}, result), false
	}
	finish = att.decideFinish(a.retryPolicyFor(att), result, now)
	att.functionQueue.stall.noteSetback(att, &finish, result, now)
	finish.ID, finish.Fence = att.ID, att.Fence
	return finish, true
}
