package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// waitSampleSize is the number of due calls of a function that are examined to find the longest wait. A call
// is due when it is ready for a delivery attempt. The head of the queue was accepted first, but after a delay
// or a retry it may have become due only recently, so a later call may have waited longer.
const waitSampleSize = 16

// longestWaits returns, for each function with due calls, the longest time that one of them has waited for an
// attempt.
func (a *assigner) longestWaits(m *fsm.Machine, now time.Time) map[string]time.Duration {
	waits := map[string]time.Duration{}
	for name, q := range a.queues {
		if q.hasDueCalls() {
			waits[name] = q.longestWait(m, now)
		}
	}
	return waits
}

// longestWait returns the longest time that one of the first waitSampleSize due calls has waited for an
// attempt.
func (q *functionQueue) longestWait(m *fsm.Machine, now time.Time) (longest time.Duration) {
	if !q.hasDueCalls() || !q.rate.allows(now) {
		return 0
	}
	for queued := range q.sampleDue(waitSampleSize) {
		c, ok := m.Call(queued.id)
		if !ok || c.IsBlocked || (c.State != fsm.Queued && c.State != fsm.Delayed) {
			continue
		}
		dueSince := time.UnixMilli(max(c.EnqueuedUnixMs, c.NextAttemptUnixMs, q.keys.unblockedAtMs[c.Seq]))
		dueSince = maxTime(dueSince, q.rate.nextAt())
		if q.deadLettersRequeuedAt.After(dueSince) {
			dueSince = q.deadLettersRequeuedAt // a requeued dead letter may be days old, but is due only since it was requeued
		}
		longest = max(longest, now.Sub(dueSince))
	}
	return longest
}
