package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Reservation holds a concurrency slot for a call while the call is being accepted. It lets the first attempt
// be granted in the same log entry as the Accept, to the edge that submitted the call and still has the
// payload in memory. Dispatcher.Settle must be called exactly once for each Reservation.
type Reservation struct {
	assigner *assigner
	*pendingGrant
}

// Reserve reserves a slot for a call that can start immediately: its function has no due calls, no other
// function is waiting for an edge, and both a replica and the edge with the given session have capacity.
// Otherwise it returns nil.
func (d *Dispatcher) Reserve(id raftcmd.ID, function string, session uint64) *Reservation {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil || d.draining {
		return nil
	}
	p := d.assigner.reserveSlot(id, function, session, time.Now())
	if p == nil {
		return nil
	}
	return &Reservation{d.assigner, p}
}

// Grant returns the command to propose directly after the Accept.
func (r *Reservation) Grant() raftcmd.Grant {
	return raftcmd.Grant{ID: r.id, Session: r.session.ID, Replica: r.replica, MaxAttempts: maxAttempts(r.spec)}
}

// Settle completes a reservation with the result of its Grant command. granted is nil if the command was not
// proposed or its outcome is unknown. Settle returns the grant to send to the edge, without the payload, or
// nil if no attempt was started or it has already ended.
func (d *Dispatcher) Settle(r *Reservation, granted *fsm.Result) (attempt *wire.Grant) {
	d.withAssigner(r.assigner, func(now time.Time) {
		if granted == nil || granted.Code != fsm.OK {
			r.assigner.rollBackGrant(r.pendingGrant, r.seq != 0)
			return
		}
		attempt = r.assigner.directGrant(r.id, granted.Index, now)
		if attempt != nil {
			d.directGrants++
		}
	})
	d.wakeProposer.Send()
	return attempt
}
