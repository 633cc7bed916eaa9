package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// callExpiry is the time at which a call exceeds its maximum age. Times are Unix milliseconds.
type callExpiry struct {
	atMs int64
	id   raftcmd.ID

	// These fields are needed to extend the expiry by the time for which the function was paused.
	function                   string
	enqueuedMs, storedExpiryMs int64
}

// trackExpiry starts or stops tracking the maximum age of a call whose state has changed. The state machine
// refuses to expire a running call, so such a call is checked again when it returns to the queue.
func (o *assigner) trackExpiry(c fsm.Call, now time.Time) {
	if c.ExpireUnixMs == 0 {
		return
	}
	if c.FinishedUnixMs != 0 {
		delete(o.expiryTracked, c.ID)
		if o.callExpiries.Len() > 2*len(o.expiryTracked)+1024 { // most calls finish long before they expire
			o.compactExpiries()
		}
		return
	}
	isWaiting := c.State == fsm.Queued || c.State == fsm.Waiting
	if _, tracked := o.expiryTracked[c.ID]; tracked && !(isWaiting && c.ExpireUnixMs < now.UnixMilli()) {
		return
	}
	o.expiryTracked[c.ID] = struct{}{}
	o.callExpiries.Push(callExpiry{atMs: c.ExpireUnixMs, id: c.ID, function: c.Function, enqueuedMs: c.EnqueuedUnixMs, storedExpiryMs: c.ExpireUnixMs})
	o.updateNextCallExpiry(now)
}

func (o *assigner) compactExpiries() {
	for _, entry := range o.callExpiries.Drain() {
		if o.isExpiryTracked(entry.id) {
			o.callExpiries.Push(entry)
		}
	}
}

// expireCalls schedules the calls that have exceeded their maximum age for the next proposal.
func (o *assigner) expireCalls(now time.Time) {
	nowMs := now.UnixMilli()
	for o.callExpiries.Len() > 0 && o.callExpiries.Top().atMs < nowMs {
		entry := o.callExpiries.Pop()
		if !o.isExpiryTracked(entry.id) {
			continue
		}
		switch expiry := o.pauses.extendExpiry(entry.function, entry.enqueuedMs, entry.storedExpiryMs); {
		case expiry == 0:
			o.pauses.suspendedExpiries = append(o.pauses.suspendedExpiries, entry)
		case expiry >= nowMs:
			entry.atMs = expiry
			o.callExpiries.Push(entry)
		default:
			o.callsToExpire = append(o.callsToExpire, entry)
		}
	}
	o.updateNextCallExpiry(now)
}

func (o *assigner) isExpiryTracked(id raftcmd.ID) bool {
	_, ok := o.expiryTracked[id]
	return ok
}

// updateNextCallExpiry converts the earliest expiry to a time on the monotonic clock.
func (o *assigner) updateNextCallExpiry(now time.Time) {
	if o.callExpiries.Len() > 0 {
		o.nextCallExpiry = now.Add(time.Duration(o.callExpiries.Top().atMs+1-now.UnixMilli()) * time.Millisecond)
	}
}
