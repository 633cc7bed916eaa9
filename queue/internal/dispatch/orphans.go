package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// maxOrphansPerRound is the maximum number of orphans that one round of housekeeping dead-letters. An orphan
// is a call whose function is no longer in the function table.
const maxOrphansPerRound = 2048

// isLongDeleted reports whether q's function has been missing from the function table for at least
// OrphanedCallTimeout. q.Spec is nil while the function is missing. No function counts as deleted before the
// table has been received in full (tableSynced).
func (a *assigner) isLongDeleted(q *functionQueue, now time.Time) bool {
	return a.tableSynced && q.Spec == nil && !q.missingSince.IsZero() &&
		now.Sub(q.missingSince) >= a.limits.OrphanedCallTimeout
}

// postponeOrphans restarts the orphan timeout of functions whose Kubernetes namespace no scaler watches. The
// scalers build the function table, so such functions are absent from it, but may still exist. storedName is
// the function's name in the replicated state.
func (a *assigner) postponeOrphans(isNamespaceUnwatched func(storedName string) bool, now time.Time) {
	for name, q := range a.queues {
		if q.Spec == nil && isNamespaceUnwatched(name) {
			q.missingSince = now
		}
	}
}

// findOrphans returns up to maxOrphansPerRound calls of long-deleted functions. It considers only calls that
// are ready for delivery, not those that are delayed until later.
func (a *assigner) findOrphans(now time.Time) []queuedCall {
	var orphans []queuedCall
	for _, q := range a.queues {
		if !a.isLongDeleted(q, now) {
			continue
		}
		for call := range q.sampleDue(maxOrphansPerRound) {
			orphans = append(orphans, call)
			if len(orphans) == maxOrphansPerRound {
				return orphans
			}
		}
	}
	return orphans
}

// expireOrphans turns the calls in expiredIDs into dead letters. These are the results of findOrphans that
// were enqueued at least OrphanedCallTimeout ago.
//
// For each, it proposes a grant that is never sent to an edge. Once the grant is committed, finishOrphan fails the
// attempt. A grant needs a live session of an edge or a scaler as its owner, and any will do. If there is none, nothing
// happens, since the calls could not have been delivered either.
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
		q.removeDue(func(call queuedCall) bool {
			if !expiredIDs[call.id] {
				return false
			}
			grant := &pendingGrant{queuedCall: call, functionQueue: q, session: ownerSession, isOrphan: true}
			// Like any grant, it takes a concurrency slot (with an empty replica name) and counts in
			// load, the number of the session's attempts whose outcome is not known yet. finishOrphan
			// releases both.
			q.acquireSlot(grant.replica, call.seq)
			ownerSession.load++
			a.pendingGrants[call.id] = grant
			a.orphanGrants = append(a.orphanGrants, grant)
			return true
		})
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
		ID:      att.ID,
		Fence:   att.Fence,
		Outcome: raftcmd.OutcomeDead,
		Error:   a.orphanErrorText(),
	}
	a.attemptsToFinish = append(a.attemptsToFinish, att)
	a.releaseSlot(att)
	if att.session != nil {
		a.releaseEdgeLoad(att)
	}
}

func (a *assigner) orphanErrorText() string {
	return "the function has not existed for " + userinput.FormatDuration(a.limits.OrphanedCallTimeout)
}

// expireUnblockedOrphan ends an orphan that has just got its ordering key. Housekeeping would end only one call of each
// key in a round.
func (a *assigner) expireUnblockedOrphan(q *functionQueue, c *fsm.Call, now time.Time) {
	isOld := now.Sub(time.UnixMilli(c.EnqueuedUnixMs)) >= a.limits.OrphanedCallTimeout
	if isOld && c.Origin == nil && a.isLongDeleted(q, now) {
		a.callsToExpire = append(a.callsToExpire, callExpiry{id: c.ID, reason: a.orphanErrorText()})
	}
}
