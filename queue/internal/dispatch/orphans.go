package dispatch

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// maxOrphansPerRound is the maximum number of orphans that one round of housekeeping dead-letters. An orphan
// is a call whose function is no longer in the function table.
const maxOrphansPerRound = 2048

// isLongDeleted reports whether the queue's function has been missing from the function table for at least
// OrphanedCallTimeout. q.Spec is nil while the function is missing.
func (a *assigner) isLongDeleted(q *functionQueue, now time.Time) bool {
	return a.tableSynced && q.Spec == nil && !q.missingSince.IsZero() &&
		now.Sub(q.missingSince) >= a.limits.OrphanedCallTimeout
}

// postponeOrphans restarts the orphan timeout of functions whose Kubernetes namespace no scaler watches. Such
// functions are absent from the function table, but may still exist.
func (a *assigner) postponeOrphans(isNamespaceUnwatched func(storedName string) bool, now time.Time) {
	for name, q := range a.queues {
		if q.Spec == nil && isNamespaceUnwatched(name) {
			q.missingSince = now
		}
	}
}

// findOrphans returns up to maxOrphansPerRound due calls of long-deleted functions.
func (a *assigner) findOrphans(now time.Time) []queuedCall {
	var orphans []queuedCall
	for _, q := range a.queues {
		if !a.isLongDeleted(q, now) {
			continue
		}
		orphans = append(orphans, q.dueCalls.Items()[:min(q.dueCalls.Len(), maxOrphansPerRound-len(orphans))]...)
		if len(orphans) == maxOrphansPerRound {
			break
		}
	}
	return orphans
}

// expireOrphans turns the calls in expiredIDs, which are orphans at least OrphanedCallTimeout old, into dead
// letters. It does so by starting an attempt (a grant) that is never sent to an edge, and that finishOrphan
// fails as soon as it is committed. A grant needs a live session of an edge or a scaler as its owner, and any
// will do. If there is none, nothing happens, since the calls could not have been delivered either.
func (a *assigner) expireOrphans(expiredIDs map[raftcmd.ID]bool, now time.Time) {
	var ownerSession *session
	for _, s := range a.sessions {
		if !s.isExpiring {
			ownerSession = s
			break
		}
	}
	if ownerSession == nil {
		return
	}
	for _, q := range a.queues {
		if !a.isLongDeleted(q, now) {
			continue
		}
		var unexpiredCalls []queuedCall
		for q.dueCalls.Len() > 0 {
			call := q.dueCalls.Pop()
			switch {
			// A cancelled call that was still in the heap is dropped.
			case q.consumeCancelled(call.seq):
			case !expiredIDs[call.id]:
				unexpiredCalls = append(unexpiredCalls, call)
			default:
				grant := &pendingGrant{queuedCall: call, functionQueue: q, session: ownerSession, isOrphan: true}
				// Like any grant, it takes a concurrency slot and counts towards the session's load (its
				// undecided attempts). finishOrphan releases both.
				q.acquireSlot(grant.replica)
				ownerSession.load++
				a.pendingGrants[call.id] = grant
				a.orphanGrants = append(a.orphanGrants, grant)
			}
		}
		for _, call := range unexpiredCalls {
			q.dueCalls.Push(call)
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
	att.finishCommand = &raftcmd.Finish{
		ID: att.ID, Fence: att.Fence, Outcome: raftcmd.OutcomeDead,
		Error: fmt.Sprintf("function has not been in the table for %s", a.limits.OrphanedCallTimeout),
	}
	a.attemptsToFinish = append(a.attemptsToFinish, att)
	a.releaseSlot(att)
	if att.session != nil {
		a.releaseEdgeLoad(att)
	}
}
