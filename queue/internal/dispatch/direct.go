package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// reserve does the work of Dispatcher.Reserve.
func (o *assigner) reserve(id raftcmd.ID, function string, session uint64, now time.Time) *pending {
	s := o.sessions[session]
	if !o.synced || len(o.runnable) > 0 || s == nil || s.ending || s.link == nil || s.link.closed || s.load >= int(s.capacity) {
		return nil
	}
	if o.pending[id] != nil || o.attempts[id] != nil {
		return nil // the edge has submitted the call again
	}
	l := o.queueOf(function, now)
	if _, waits := l.first(); waits {
		return nil
	}
	replica, ok := l.slot(now)
	if !ok {
		return nil
	}
	if holder := o.holder(l, replica); holder != nil && holder != s {
		return nil
	}
	l.take(replica)
	s.load++
	p := &pending{place: place{id: id}, functionQueue: l, replica: replica, session: s, spec: l.Spec, direct: true}
	o.pending[id] = p
	return p
}

// directGrant returns the grant that the answer to an accept carries. A lost answer is detected
// like any lost grant.
func (o *assigner) directGrant(id raftcmd.ID, fence uint64, now time.Time) *wire.Grant {
	r := o.attempts[id]
	if r == nil || r.Fence != fence || !r.direct || r.finish != nil || r.State != fsm.Running {
		return nil
	}
	if r.functionQueue.Spec == nil {
		o.finish(r, released("the workload has left the table"), now) // the name may be another workload's by now
		return nil
	}
	o.wasSent(r, now)
	return &wire.Grant{
		Id: id[:], Function: r.functionQueue.tableName(), Workload: r.functionQueue.Workload, Fence: fence, Replica: r.Replica,
		DeadlineMs: uint64(timeout(o.policy(r).spec).Milliseconds()),
		TryNumber:  r.Attempts, MaxTries: max(r.MaxAttempts, r.Attempts), KeepResult: r.KeepResult,
	}
}
