package dispatch

import (
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// holder returns the edge that has the connection of a worker, if that edge can make one more attempt. The call then
// passes no second edge. Nil: any edge will do.
func (o *assigner) holder(l *functionQueue, replica string) *session {
	id, worker := l.Holders[replica]
	if !worker {
		return nil
	}
	s := o.sessions[id]
	if s == nil || s.ending || s.link == nil || s.link.closed || s.load >= int(s.capacity) {
		return nil
	}
	return s
}

// workerResult judges a status as the answer to the call's attempt. Without such an attempt, running is false and
// only the outcome means anything.
func (o *assigner) workerResult(
	id raftcmd.ID, function string, status uint32, now time.Time,
) (f raftcmd.Finish, running bool) {
	e := ending{outcome: wire.TryOutcome_TRY_OUTCOME_ANSWERED, status: status}
	r := o.attempts[id]
	if r == nil || r.Function != function {
		return decide(now.UnixMilli(), policy{id: id, spec: o.queueOf(function, now).Spec, attempts: 1}, e), false
	}
	f = r.outcome(o.policy(r), e, now)
	f.ID, f.Fence = r.ID, r.Fence
	return f, true
}
