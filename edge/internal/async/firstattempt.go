package async

import (
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ExpectFirstAttempt records that a call is about to be submitted to the queue, and that this edge can make
// the call's first attempt directly from memory. It returns the session ID to put into
// wire.Accept.RunSession. It returns 0 and does nothing if the edge has no capacity or is not connected to
// the queue.
//
// Until StartOrCancelFirstAttempt is called, the edge includes the call when it lists its attempts for the queue,
// so that the queue does not consider the attempt lost while its response to the submission is in transit.
func (d *Deliverer) ExpectFirstAttempt(id callid.ID) (session uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.conn == nil || d.draining || d.capacityLocked() < d.opts.MaxAttempts ||
		len(d.heldAttempts)+len(d.expectedFirstAttempts) >= int(d.opts.MaxAttempts) {
		return 0
	}
	d.expectedFirstAttempts[id] = struct{}{}
	return d.session
}

// StartOrCancelFirstAttempt must be called with the result of each ExpectFirstAttempt that returned a session. If
// the queue's response assigned the first attempt to this edge, grant is that assignment and the attempt
// starts. Otherwise grant is nil.
func (d *Deliverer) StartOrCancelFirstAttempt(id callid.ID, session uint64, grant *wire.Grant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.expectedFirstAttempts, id)
	if grant == nil || session != d.session { // the queue has reassigned the old session's attempts
		return
	}
	d.acceptGrantLocked(grant)
}
