package dispatch

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxOrphans is the maximum number of orphans that one round of housekeeping dead-letters. An orphan is a
// call whose function is no longer in the table.
const maxOrphans = 2048

// isLongDeleted reports whether the queue's function has been missing from the table for at least
// OrphanDeadAge.
func (a *assigner) isLongDeleted(q *functionQueue, now time.Time) bool {
	return a.tableSynced && q.Spec == nil && !q.missingSince.IsZero() && now.Sub(q.missingSince) >= a.limits.OrphanDeadAge
}

// postponeOrphans resets missingSince for functions whose namespace is not watched, because they may still
// exist.
func (a *assigner) postponeOrphans(isUnwatched func(stored string) bool, now time.Time) {
	for name, q := range a.queues {
		if q.Spec == nil && isUnwatched(name) {
			q.missingSince = now
		}
	}
}

// findOrphans returns up to maxOrphans due calls of long-deleted functions.
func (a *assigner) findOrphans(now time.Time) []queuedCall {
	var list []queuedCall
	for _, q := range a.queues {
		if !a.isLongDeleted(q, now) {
			continue
		}
		list = append(list, q.due.Items()[:min(q.due.Len(), maxOrphans-len(list))]...)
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
func (a *assigner) expireOrphans(expired map[raftcmd.ID]bool, now time.Time) {
	var owner *session
	for _, s := range a.sessions {
		if !s.expiring {
			owner = s
			break
		}
	}
	if owner == nil {
		return
	}
	for _, q := range a.queues {
		if !a.isLongDeleted(q, now) {
			continue
		}
		var kept []queuedCall
		for q.due.Len() > 0 {
			p := q.due.Pop()
			switch {
			case q.consumeCancelled(p.seq):
			case !expired[p.id]:
				kept = append(kept, p)
			default:
				grant := &pendingGrant{queuedCall: p, functionQueue: q, session: owner, isOrphan: true}
				q.acquireSlot(grant.replica)
				owner.load++
				a.pendingGrants[p.id] = grant
				a.orphanGrants = append(a.orphanGrants, grant)
			}
		}
		for _, p := range kept {
			q.due.Push(p)
		}
	}
}

// finishOrphan ends an attempt that expireOrphans started. If the function has reappeared in the meantime,
// the call is released for normal delivery instead.
func (a *assigner) finishOrphan(att *attempt, q *functionQueue, now time.Time) {
	if att.session != nil {
		att.session.addAttempt(att)
	}
	if q.Spec != nil {
		a.finishAttempt(att, releasedResult("function is back"), now)
		return
	}
	att.finish = &raftcmd.Finish{
		ID: att.ID, Fence: att.Fence, Outcome: raftcmd.OutcomeDead,
		Error: fmt.Sprintf("function has not been in the table for %s", a.limits.OrphanDeadAge),
	}
	a.attemptsToFinish = append(a.attemptsToFinish, att)
	a.releaseSlot(att)
	if att.session != nil {
		a.releaseEdgeLoad(att)
	}
}
