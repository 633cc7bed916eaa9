package dispatch

import (
	"fmt"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxOrphans is the maximum number of orphans that one round of housekeeping dead-letters. An orphan is a
// call whose function is no longer in the table.
const maxOrphans = 2048

// isLongDeleted reports whether the queue's function has been missing from the table for at least
// OrphanDeadAge.
func (o *assigner) isLongDeleted(l *functionQueue, now time.Time) bool {
	return o.tableSynced && l.Spec == nil && !l.missingSince.IsZero() && now.Sub(l.missingSince) >= o.limits.OrphanDeadAge
}

// postponeOrphans resets missingSince for functions whose namespace is not watched, because they may still
// exist.
func (o *assigner) postponeOrphans(isUnwatched func(stored string) bool, now time.Time) {
	for name, l := range o.queues {
		if l.Spec == nil && isUnwatched(name) {
			l.missingSince = now
		}
	}
}

// findOrphans returns up to maxOrphans due calls of long-deleted functions.
func (o *assigner) findOrphans(now time.Time) []queuedCall {
	var list []queuedCall
	for _, l := range o.queues {
		if !o.isLongDeleted(l, now) {
			continue
		}
		list = append(list, l.due.Items()[:min(l.due.Len(), maxOrphans-len(list))]...)
		if len(list) == maxOrphans {
			break
		}
	}
	return list
}

// expireOrphans schedules a final grant for each call in expired, so that a Finish can turn it into a dead
// letter. The grant is never sent, and finishOrphan ends the attempt as soon as it is committed. Any live
// session can own the grant. If there is none, nothing happens, since the calls could not have been delivered
// either.
func (o *assigner) expireOrphans(expired map[raftcmd.ID]bool, now time.Time) {
	var owner *session
	for _, s := range o.sessions {
		if !s.expiring {
			owner = s
			break
		}
	}
	if owner == nil {
		return
	}
	for _, l := range o.queues {
		if !o.isLongDeleted(l, now) {
			continue
		}
		var kept []queuedCall
		for l.due.Len() > 0 {
			p := l.due.Pop()
			switch {
			case l.consumeCancelled(p.seq):
			case !expired[p.id]:
				kept = append(kept, p)
			default:
				grant := &pendingGrant{queuedCall: p, functionQueue: l, session: owner, isOrphan: true}
				l.acquireSlot(grant.replica)
				owner.load++
				o.pendingGrants[p.id] = grant
				o.orphanGrants = append(o.orphanGrants, grant)
			}
		}
		for _, p := range kept {
			l.due.Push(p)
		}
	}
}

// finishOrphan ends an attempt that expireOrphans started. If the function has reappeared in the meantime,
// the call is released for normal delivery instead.
func (o *assigner) finishOrphan(r *attempt, l *functionQueue, now time.Time) {
	if r.session != nil {
		r.session.addAttempt(r)
	}
	if l.Spec != nil {
		o.finishAttempt(r, releasedResult("function is back"), now)
		return
	}
	r.finish = &raftcmd.Finish{
		ID: r.ID, Fence: r.Fence, Outcome: raftcmd.OutcomeDead,
		Error: fmt.Sprintf("function has not been in the table for %s", o.limits.OrphanDeadAge),
	}
	o.attemptsToFinish = append(o.attemptsToFinish, r)
	o.releaseSlot(r)
	if r.session != nil {
		o.releaseEdgeLoad(r)
	}
}
