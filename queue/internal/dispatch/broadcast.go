package dispatch

import "time"

// An edge of an older release would deliver a broadcast to one replica and report success, so it never gets one. The
// assigner does not know the streams of its calls. It learns of a broadcast when the grant for such an edge is about
// to be sent, and gives the call only to other edges from then on.

// broadcastPostponement is how long a broadcast waits before the assigner looks again for an edge to deliver it.
const broadcastPostponement = 250 * time.Millisecond

// withholdBroadcast releases an attempt whose edge cannot broadcast. Its grant has not been sent.
func (a *assigner) withholdBroadcast(att *attempt, now time.Time) {
	if a.attempts[att.ID] == att {
		a.withheldBroadcasts[att.ID] = struct{}{}
		a.finishAttempt(att, releasedResult("the edge is too old to deliver a broadcast; upgrade the edges"), now)
	}
}

// postponeBroadcast sets aside a call that was taken from its lane, so that it does not hold up the calls behind it.
// The call keeps its state and its place in the order, and nothing is written to the log.
func (a *assigner) postponeBroadcast(q *functionQueue, call queuedCall, now time.Time) {
	dueAt := now.Add(broadcastPostponement)
	q.delayedCalls.Push(delayedCall{dueAt.UnixMilli(), call})
	a.scheduleQueueTimer(q, dueAt)
	a.markRunnable(q)
}
