package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Reservation is a run slot that is kept for a call while the call is being accepted. The first
// attempt is granted in the same log entry as the accept, to the edge that submits the call and
// still has the payload in memory. Call Settle exactly once.
type Reservation struct {
	assigner *assigner
	*pending
}

// Reserve keeps a slot for a call that would not have to wait: the function's queue is empty, no
// queue waits for an edge, and both a replica and the edge of this session have room. Reserve
// returns nil if the call has to wait.
func (d *Dispatcher) Reserve(id raftcmd.ID, function string, session uint64) *Reservation {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil || d.draining {
		return nil
	}
	p := d.assigner.reserve(id, function, session, time.Now())
	if p == nil {
		return nil
	}
	return &Reservation{d.assigner, p}
}

// Grant is the command that follows the accept.
func (r *Reservation) Grant() raftcmd.Grant {
	return raftcmd.Grant{ID: r.id, Session: r.session.ID, Replica: r.replica, MaxAttempts: maxAttempts(r.spec)}
}

// Settle records the result of the grant. granted is nil if the grant was not proposed or the
// outcome is unknown. Settle returns the attempt for the edge, which has the payload, or nil if
// there is no attempt or the attempt is over.
func (d *Dispatcher) Settle(r *Reservation, granted *fsm.Result) (attempt *wire.Grant) {
	d.with(r.assigner, func(now time.Time) {
		if granted == nil || granted.Code != fsm.OK {
			r.assigner.takeBack(r.pending, r.seq != 0)
			return
		}
		attempt = r.assigner.directGrant(r.id, granted.Index, now)
		if attempt != nil {
			d.direct++
		}
	})
	d.wake.Send()
	return attempt
}
