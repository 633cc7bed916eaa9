package dispatch

import (
	"fmt"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// attemptDeadline is an entry in the heap of deadlines. It is obsolete if the attempt's deadline has since
// changed.
type attemptDeadline struct {
	at time.Time
	*attempt
}

// queueTimer is a time at which a function's queue must be checked, because a delayed call becomes due or a
// skipped replica becomes usable.
type queueTimer struct {
	at time.Time
	*functionQueue
}

// setDeadline starts an attempt's timeout at now. An attempt that an edge is running gets timeoutGrace on
// top.
func (a *assigner) setDeadline(att *attempt, now time.Time) {
	spec := att.spec
	if spec == nil {
		spec = att.functionQueue.Spec
	}
	att.deadline = now.Add(attemptTimeout(spec))
	if att.State == fsm.Running {
		att.deadline = att.deadline.Add(timeoutGrace)
	}
	a.deadlines.Push(attemptDeadline{att.deadline, att})
	if a.deadlines.Len() > 2*len(a.attempts)+1024 {
		a.compactDeadlines()
	}
}

// compactDeadlines removes obsolete entries from the heap. They accumulate because most attempts end long
// before their deadline.
func (a *assigner) compactDeadlines() {
	a.deadlines.TakeAll()
	for _, att := range a.attempts {
		a.deadlines.Push(attemptDeadline{att.deadline, att})
	}
}

// tick does the time-driven work: it times out attempts, sessions, calls and uploads, and finds calls that
// have become due. The timing is exact if tick is called at nextTickTime.
func (a *assigner) tick(now time.Time) {
	for a.deadlines.Len() > 0 && !a.deadlines.Top().at.After(now) {
		d := a.deadlines.Pop()
		if d.attempt.deadline != d.at || a.attempts[d.ID] != d.attempt {
			continue
		}
		if !a.tableSynced {
			continue // the timeout is unknown, and markTableSynced sets the deadline again
		}
		awaitedEvent := "result"
		if d.State == fsm.AwaitingCallback {
			awaitedEvent = "callback"
		}
		text := fmt.Sprintf(
			"no %s within %s (DefaultAsync.HttpTimeout of SlimFaas/Configuration)",
			awaitedEvent, userinput.FormatDuration(attemptTimeout(a.retryPolicyFor(d.attempt).spec)),
		)
		if d.stopNotice != "" {
			text = "no " + awaitedEvent + ": " + d.stopNotice
		}
		a.finishAttempt(d.attempt, d.abandonedResult(text), now)
	}
	for a.queueTimers.Len() > 0 && !a.queueTimers.Top().at.After(now) {
		timer := a.queueTimers.Pop()
		if timer.functionQueue.timerAt != timer.at {
			continue
		}
		timer.functionQueue.timerAt = time.Time{}
		timer.functionQueue.pruneSkippedReplicas(now)
		a.promoteDueCalls(timer.functionQueue, now)
		a.markRunnable(timer.functionQueue)
	}
	a.expireCalls(now)
	// Where there are fewer syncSlots than edges that want one, the edges take turns.
	a.rotateSlots(now)
	a.uploads.tick(now)
	if !a.nextSessionExpiryAt.After(now) {
		a.expireSessions(now)
	}
}

func (a *assigner) expireSessions(now time.Time) {
	a.nextSessionExpiryAt = now.Add(time.Minute)
	for _, s := range a.sessions {
		if s.isExpiring {
			continue
		}
		expiresAt := s.lastSeenAt.Add(s.ttl())
		if expiresAt.After(now) {
			a.nextSessionExpiryAt = minTime(a.nextSessionExpiryAt, expiresAt)
			continue
		}
		s.isExpiring = true
		a.sessionsToExpire = append(a.sessionsToExpire, s)
	}
}

// nextTickTime returns the next time at which tick has work to do.
func (a *assigner) nextTickTime() time.Time {
	at := a.nextSessionExpiryAt
	if a.deadlines.Len() > 0 {
		at = minTime(at, a.deadlines.Top().at)
	}
	if a.queueTimers.Len() > 0 {
		at = minTime(at, a.queueTimers.Top().at)
	}
	if a.callExpiries.Len() > 0 {
		at = minTime(at, a.nextCallExpiryAt)
	}
	if len(a.uploads.byID) > 0 {
		at = minTime(at, a.uploads.nextExpiryAt)
	}
	if !a.syncSlots.nextRotationAt.IsZero() {
		at = minTime(at, a.syncSlots.nextRotationAt)
	}
	return at
}

// recheckWallClock reevaluates everything that depends on the wall clock, in case the clock has been
// adjusted.
func (a *assigner) recheckWallClock(now time.Time) {
	for _, q := range a.queues {
		if q.delayedCalls.Len() > 0 {
			a.promoteDueCalls(q, now)
		}
	}
	a.expireCalls(now)
}

// promoteDueCalls makes the delayed calls that have become due eligible for a grant, and sets a timer for the
// next one.
func (a *assigner) promoteDueCalls(q *functionQueue, now time.Time) {
	nowMs := now.UnixMilli()
	anyPromoted, nextDueMs := q.promoteDue(nowMs)
	if anyPromoted {
		a.markRunnable(q)
	}
	if nextDueMs > 0 {
		a.scheduleQueueTimer(q, now.Add(time.Duration(nextDueMs-nowMs)*time.Millisecond))
	}
}

func (a *assigner) scheduleQueueTimer(q *functionQueue, at time.Time) {
	if q.timerAt.IsZero() || at.Before(q.timerAt) {
		q.timerAt = at
		a.queueTimers.Push(queueTimer{at, q})
	}
}

func minTime(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func maxTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
