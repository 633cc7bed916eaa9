package dispatch

import "time"

// messagePostponement is how long a stream message waits before the assigner looks again for an edge to deliver it.
const messagePostponement = 250 * time.Millisecond

// edgeForMessage returns the edge that is to deliver a stream message to a replica, or nil if none can. It returns
// preferred if possible. A message never passes through an edge of an older release, which would hand credentials and
// private messages to external workers, and the messages of external callers to private functions.
func (a *assigner) edgeForMessage(q *functionQueue, replica string, preferred *session) *session {
	if sessionID, isWorker := q.WorkerSessions[replica]; isWorker {
		// Only the edge to which a worker is connected knows whether the worker is external.
		if workerEdge := a.sessions[sessionID]; workerEdge == nil || !workerEdge.supportsStreams {
			return nil
		}
	}
	if preferred.supportsStreams {
		return preferred
	}
	return a.pickEdge(true)
}

// postponeMessage sets aside a call that was taken from its lane, so that it does not hold up the async calls behind
// it. The call keeps its state and its place in the order, and nothing is written to the log.
func (a *assigner) postponeMessage(q *functionQueue, call queuedCall, now time.Time) {
	dueAt := now.Add(messagePostponement)
	q.delayedCalls.Push(delayedCall{dueAt.UnixMilli(), call})
	a.scheduleQueueTimer(q, dueAt)
	a.markRunnable(q)
}
