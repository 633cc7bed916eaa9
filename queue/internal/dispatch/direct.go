package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// reserveSlot implements Dispatcher.Reserve.
func (a *assigner) reserveSlot(id raftcmd.ID, function string, session uint64, now time.Time) *pendingGrant {
	s := a.sessions[session]
	if !a.tableSynced || len(a.runnable) > 0 || s == nil || s.expiring || s.stream == nil || s.stream.closed ||
		s.load >= int(s.capacity) {
		return nil
	}
	if a.pendingGrants[id] != nil || a.attempts[id] != nil {
		return nil // the edge has submitted the call again
	}
	q := a.getOrCreateQueue(function, now)
	if _, hasDueCalls := q.peekDue(); hasDueCalls {
		return nil
	}
	replica, ok := q.pickReplica(now)
	if !ok {
		return nil
	}
	if workerEdge := a.edgeForWorker(q, replica); workerEdge != nil && workerEdge != s {
		return nil
	}
	q.acquireSlot(replica)
	s.load++
	p := &pendingGrant{
		queuedCall: queuedCall{id: id}, functionQueue: q, replica: replica, session: s, spec: q.Spec, direct: true,
	}
	a.pendingGrants[id] = p
	return p
}

// directGrant returns the grant to send in the response to a submitted call, or nil if its attempt is no
// longer valid. If that response is lost, the loss is detected like that of any other grant.
func (a *assigner) directGrant(id raftcmd.ID, fence uint64, now time.Time) *wire.Grant {
	att := a.attempts[id]
	if att == nil || att.Fence != fence || !att.direct || att.finish != nil || att.State != fsm.Running {
		return nil
	}
	if att.functionQueue.Spec == nil {
		// The name may now belong to another workload.
		a.finishAttempt(att, releasedResult("the workload has left the table"), now)
		return nil
	}
	a.markSent(att, now)
	return &wire.Grant{
		Id: id[:], Function: att.functionQueue.tableName(), Workload: att.functionQueue.Workload, Fence: fence,
		Replica:    att.Replica,
		DeadlineMs: uint64(attemptTimeout(a.retryPolicyFor(att).spec).Milliseconds()),
		TryNumber:  att.Attempts, MaxTries: max(att.MaxAttempts, att.Attempts), KeepResult: att.KeepResult,
	}
}
