package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// setbackRelevance is how long a setback explains a stall better than the attempts that are still in progress.
const setbackRelevance = 2 * maxReplicaBackoff

// minRefusedCallsOfStall is the number of refused calls from which a function counts as stalled while none is due.
const minRefusedCallsOfStall = 3

// stall describes the time since a function last completed a call. The edges decide whether it is a problem.
type stall struct {
	since time.Time // from when calls have been due; zero if none is
	// The remaining fields describe the latest setback, an attempt that did not complete its call.
	cause, lastError string
	setbackAt        time.Time
}

// noteSetback records why an attempt whose outcome has just been decided leaves its call waiting, if it does.
func (s *stall) noteSetback(att *attempt, finish *raftcmd.Finish, result attemptResult, now time.Time) {
	switch outcome := finish.Outcome; {
	case result.isUnreadable:
		s.cause = wire.StallFailing
	case result.isUnsent || outcome == raftcmd.OutcomeReleased:
		s.cause = wire.StallUnreachable
	case outcome == raftcmd.OutcomePostponed:
		s.cause = wire.StallBusy
	case outcome != raftcmd.OutcomeRetry:
		return
	case att.State == fsm.AwaitingCallback && result.status == 0:
		s.cause = wire.StallNoCallback
	case result.status == 0 && !isDroppedConnection(result.reason):
		s.cause = wire.StallNoResponse
	default:
		s.cause = wire.StallFailing
	}
	s.lastError = finish.Error
	s.setbackAt = now
}

// sampleStall starts or stops the clock of the stall. It runs with each demand report, and not for each call.
func (q *functionQueue) sampleStall(now time.Time) {
	// Calls that keep coming back are due only for a moment each time.
	keepsRefusing := len(q.refusals) >= minRefusedCallsOfStall
	keepsReconnecting := !q.unreachableSince.IsZero() && q.usedSlots > 0 &&
		now.Sub(q.stall.setbackAt) < 2*maxUnreachableSkip
	waitsForRate := !q.rate.allows(now) && now.Sub(q.stall.setbackAt) > wire.ReportInterval
	switch {
	case waitsForRate, !q.hasDueCalls() && !keepsRefusing && !keepsReconnecting:
		q.stall.since = time.Time{}
	case q.stall.since.IsZero():
		q.stall.since = now
	}
}

// describeStall returns for how long and why q has had due calls without completing one, or nil if none is due.
func (a *assigner) describeStall(q *functionQueue, now time.Time) *wire.Stall {
	if q.stall.since.IsZero() {
		return nil
	}
	s := &wire.Stall{
		DurationMs:       uint64(max(0, now.Sub(q.stall.since).Milliseconds())),
		AttemptTimeoutMs: uint64(attemptTimeout(q.Spec).Milliseconds()),
	}
	setbackApplies := q.usedSlots == 0 || now.Sub(q.stall.setbackAt) < setbackRelevance
	isTurnedAway := setbackApplies && (q.stall.cause == wire.StallBusy || q.stall.cause == wire.StallUnreachable)
	switch {
	case !a.tableSynced:
		s.Cause = wire.StallNoTable
	case len(q.ReadyReplicas) == 0:
		s.Cause = wire.StallNoReplica
	case q.usedSlots == 0 && a.pickEdge(false) == nil:
		s.Cause = wire.StallNoEdge
	case q.isHeldUpByIsolation() && !isTurnedAway:
		s.Cause = wire.StallIsolation
	case q.stall.cause != "" && setbackApplies:
		s.Cause = q.stall.cause
		s.LastError = q.stall.lastError
	case q.counts.awaitingCallback > 0:
		s.Cause = wire.StallNoCallback
	case q.usedSlots > 0:
		s.Cause = wire.StallNoResponse
	case len(q.refusals) > 0 || len(q.throttles) > 0:
		s.Cause = wire.StallBusy
	default:
		s.Cause = wire.StallNoEdge
	}
	return s
}
