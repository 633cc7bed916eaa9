package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// reserveSlot implements Dispatcher.Reserve.
func (o *assigner) reserveSlot(id raftcmd.ID, function string, session uint64, now time.Time) *pendingGrant {
	s := o.sessions[session]
	if !o.tableSynced || len(o.runnable) > 0 || s == nil || s.expiring || s.stream == nil || s.stream.closed || s.load >= int(s.capacity) {
		return nil
	}
	if o.pendingGrants[id] != nil || o.attempts[id] != nil {
		return nil // the edge has submitted the call again
	}
	l := o.getOrCreateQueue(function, now)
	if _, hasDueCalls := l.peekDue(); hasDueCalls {
		return nil
	}
	replica, ok := l.pickReplica(now)
	if !ok {
		return nil
	}
	if workerEdge := o.edgeForWorker(l, replica); workerEdge != nil && workerEdge != s {
		return nil
	}
	l.acquireSlot(replica)
	s.load++
	p := &pendingGrant{queuedCall: queuedCall{id: id}, functionQueue: l, replica: replica, session: s, spec: l.Spec, direct: true}
	o.pendingGrants[id] = p
	return p
}

// directGrant returns the grant to send in the response to a submitted call, or nil if its attempt is no
// longer valid. If that response is lost, the loss is detected like that of any other grant.
func (o *assigner) directGrant(id raftcmd.ID, fence uint64, now time.Time) *wire.Grant {
	r := o.attempts[id]
	if r == nil || r.Fence != fence || !r.direct || r.finish != nil || r.State != fsm.Running {
		return nil
	}
	if r.functionQueue.Spec == nil {
		o.finishAttempt(r, releasedResult("the workload has left the table"), now) // the name may now belong to another workload
		return nil
	}
	o.markSent(r, now)
	return &wire.Grant{
		Id: id[:], Function: r.functionQueue.tableName(), Workload: r.functionQueue.Workload, Fence: fence, Replica: r.Replica,
		DeadlineMs: uint64(attemptTimeout(o.retryPolicyFor(r).spec).Milliseconds()),
		TryNumber:  r.Attempts, MaxTries: max(r.MaxAttempts, r.Attempts), KeepResult: r.KeepResult,
	}
}
