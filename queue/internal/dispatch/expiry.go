package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// callExpiry is the time at which a call exceeds its maximum age. Times are Unix milliseconds.
type callExpiry struct {
	atMs int64
	id   raftcmd.ID
	// reason is the dead letter's error, if the call expires for another reason than its age.
	reason string
}

// trackExpiry starts or stops tracking the maximum age of a call whose state has changed. The state machine
// refuses to expire a running call, so such a call is checked again when it returns to the queue.
func (a *assigner) trackExpiry(c fsm.Call, now time.Time) {
	// 0 means that the call has no maximum age.
	if c.ExpireUnixMs == 0 {
		return
	}
	if c.FinishedUnixMs != 0 {
		delete(a.expiryTrackedCalls, c.ID)
		if a.callExpiries.Len() > 2*len(a.expiryTrackedCalls)+1024 { // most calls finish long before they expire
			a.compactExpiries()
		}
		return
	}
	isPending := c.State == fsm.Queued || c.State == fsm.Delayed
	// A tracked call is pushed again only if it is back in the queue past its expiry, because its heap entry
	// may have been consumed while it was running.
	if _, tracked := a.expiryTrackedCalls[c.ID]; tracked && !(isPending && c.ExpireUnixMs < now.UnixMilli()) {
		return
	}
	a.expiryTrackedCalls[c.ID] = struct{}{}
	a.callExpiries.Push(callExpiry{atMs: c.ExpireUnixMs, id: c.ID})
	a.updateNextCallExpiry(now)
}

// compactExpiries removes finished calls from the heap of expiries.
func (a *assigner) compactExpiries() {
	for _, entry := range a.callExpiries.TakeAll() {
		if a.isExpiryTracked(entry.id) {
			a.callExpiries.Push(entry)
		}
	}
}

// expireCalls adds the calls that have exceeded their maximum age to callsToExpire. They expire once the
// leader has proposed that list to Raft.
func (a *assigner) expireCalls(now time.Time) {
	nowMs := now.UnixMilli()
	for a.callExpiries.Len() > 0 && a.callExpiries.Top().atMs < nowMs {
		if entry := a.callExpiries.Pop(); a.isExpiryTracked(entry.id) {
			a.callsToExpire = append(a.callsToExpire, entry)
		}
	}
	a.updateNextCallExpiry(now)
}

func (a *assigner) isExpiryTracked(id raftcmd.ID) bool {
	_, ok := a.expiryTrackedCalls[id]
	return ok
}

// updateNextCallExpiry sets nextCallExpiryAt from the earliest expiry, converting wall-clock milliseconds to
// the monotonic clock that timers use. It adds 1 ms because a call expires only after atMs, not at it.
func (a *assigner) updateNextCallExpiry(now time.Time) {
	if a.callExpiries.Len() > 0 {
		a.nextCallExpiryAt = now.Add(time.Duration(a.callExpiries.Top().atMs+1-now.UnixMilli()) * time.Millisecond)
	}
}
