package dispatch

// edgeForWorker returns the session of the edge to which a worker is connected, so that the call need not pass through
// a second edge. edgeForWorker returns nil, meaning that any edge will do, if the replica is not a worker or its edge
// is disconnected or has no capacity for another attempt.
func (a *assigner) edgeForWorker(q *functionQueue, replica string) *session {
	sessionID, isWorker := q.WorkerSessions[replica]
	if !isWorker {
		return nil
	}
	edge := a.sessions[sessionID]
	if edge == nil || edge.isExpiring || edge.stream == nil || edge.stream.closed || edge.load >= int(edge.capacity) {
		return nil
	}
	return edge
}
