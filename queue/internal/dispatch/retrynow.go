package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
)

// retryNow makes the calls due that an operator has retried in one log entry. It rebuilds each function's heap of
// delayed calls once. An extra attempt that gets a busy response is postponed, and remains an extra attempt until the
// regular one is due.
func (a *assigner) retryNow(calls []fsm.Call, now time.Time) {
	queues := map[*functionQueue]bool{}
	isRetried := make(map[uint64]bool, len(calls))
	for i := range calls {
		queues[a.getOrCreateQueue(calls[i].Function, now)] = true
		isRetried[calls[i].Seq] = true
	}
	for q := range queues {
		for _, call := range q.delayedCalls.TakeAll() {
			if isRetried[call.seq] {
				call.dueAtMs = now.UnixMilli()
			}
			q.delayedCalls.Push(call)
		}
		clear(q.throttles)
		a.promoteDueCalls(q, now)
		a.markRunnable(q)
		q.countsChanged = true
	}
	a.demandReportUrgent = true // the function may be asleep
}

// announcedMaxAttempts returns the limit from which the edge tells the function whether this attempt is the last.
func (att *attempt) announcedMaxAttempts() uint32 {
	limit := AttemptLimit(&att.Call, att.spec)
	if att.RegularAttemptUnixMs != 0 {
		return max(limit, att.Attempts+1)
	}
	return max(limit, att.Attempts)
}
