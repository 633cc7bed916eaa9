package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// edgeForWorker returns the edge that holds a worker replica's connection, so that the call need not pass
// through a second edge. It returns nil, meaning that any edge will do, if the replica is not a worker or its
// edge has no capacity.
func (a *assigner) edgeForWorker(q *functionQueue, replica string) *session {
	id, isWorker := q.WorkerSessions[replica]
	if !isWorker {
		return nil
	}
	s := a.sessions[id]
	if s == nil || s.expiring || s.stream == nil || s.stream.closed || s.load >= int(s.capacity) {
		return nil
	}
	return s
}

// finishForWorkerResult treats a worker's status as the response to the call's attempt. If there is no such
// attempt, running is false and only the Outcome is meaningful.
func (a *assigner) finishForWorkerResult(
	id raftcmd.ID, function string, status uint32, now time.Time,
) (f raftcmd.Finish, running bool) {
	e := attemptResult{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: status}
	att := a.attempts[id]
	if att == nil || att.Function != function {
		return decideOutcome(now.UnixMilli(), retryPolicy{
			id: id, spec: a.getOrCreateQueue(function, now).Spec, attempts: 1,
		}, e), false
	}
	f = att.decideFinish(a.retryPolicyFor(att), e, now)
	f.ID, f.Fence = att.ID, att.Fence
	return f, true
}
