package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Reservation holds a concurrency slot of a replica for an async call while the call is being accepted. It lets the
// Grant command, which starts the first attempt, go into the same Raft log entry as the Accept command, which stores
// the call. The attempt is made by the edge that submitted the call and still has the payload in memory.
// Dispatcher.CompleteReservation must be called exactly once for each Reservation.
type Reservation struct {
	// assigner is the leader's scheduling state in which the slot was reserved. It is replaced whenever the
	// node becomes the leader again.
	assigner *assigner
	*pendingGrant
}

// TryReserveDirectGrant reserves a slot for a call that can start immediately: no other call of its function
// is ready to start, no other function is waiting for an edge, and both a replica and the edge with the given
// session have capacity. Otherwise it returns nil.
func (d *Dispatcher) TryReserveDirectGrant(id raftcmd.ID, function string, sessionID uint64) *Reservation {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.assigner == nil || d.draining {
		return nil
	}
	pending := d.assigner.tryReserveDirectGrant(id, function, sessionID, time.Now())
	if pending == nil {
		return nil
	}
	return &Reservation{d.assigner, pending}
}

// GrantCommand returns the command to propose directly after the Accept.
func (r *Reservation) GrantCommand() raftcmd.Grant {
	return raftcmd.Grant{ID: r.id, Session: r.session.ID, Replica: r.replica, MaxAttempts: maxAttempts(r.spec)}
}

// CompleteReservation completes a reservation with the result of its Grant command. grantResult is nil if the
// command was not proposed or its outcome is unknown. It returns the grant to send to the edge, without the
// payload, or nil if no attempt was started or the attempt has already ended.
func (d *Dispatcher) CompleteReservation(r *Reservation, grantResult *fsm.Result) (grant *wire.Grant) {
	d.withAssigner(r.assigner, func(now time.Time) {
		if grantResult == nil || grantResult.Code != fsm.OK {
			// The second argument says whether to requeue the call, which is needed only if its Accept was
			// applied. The assigner sets r.seq, the call's sequence number, when that happens.
			r.assigner.rollBackGrant(r.pendingGrant, r.seq != 0)
			return
		}
		// For a Grant command, IssuedID is the attempt's fencing token. A direct grant is one that is sent in
		// the response to the call's submission.
		grant = r.assigner.issueDirectGrant(r.id, grantResult.IssuedID, now)
		if grant != nil {
			d.directGrantCount++
		}
	})
	// Signal that the assigner may have new commands to propose.
	d.wakeProposer.Send()
	return grant
}
