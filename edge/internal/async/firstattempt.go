package async

import (
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ExpectFirstAttempt announces that a call is about to be submitted, and that this edge can make its first
// attempt directly from memory. It returns the session to name in the accept. It returns 0 and does nothing
// if the edge has no capacity or no stream.
//
// Until ResolveFirstAttempt, the call appears in the list of held attempts, so that the queue does not
// consider the attempt lost while the response is in transit.
func (d *Deliverer) ExpectFirstAttempt(id callid.ID) (session uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.conn == nil || d.draining || d.capacityLocked() < d.opts.MaxHeld ||
		len(d.held)+len(d.expected) >= int(d.opts.MaxHeld) {
		return 0
	}
	d.expected[id] = struct{}{}
	return d.session
}

// ResolveFirstAttempt completes an ExpectFirstAttempt that returned session. attempt is the grant from the
// queue's response, or nil. It is handled like a grant that arrived on the stream.
func (d *Deliverer) ResolveFirstAttempt(id callid.ID, session uint64, attempt *wire.Grant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.expected, id)
	if attempt == nil || session != d.session { // the queue has reassigned the old session's attempts
		return
	}
	d.holdLocked(attempt)
}
