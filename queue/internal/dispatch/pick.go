package dispatch

import "time"

// takeNext removes the call that is to start next from its lane, and returns it with its replica. ok is false if no
// call can start now.
func (q *functionQueue) takeNext(now time.Time) (call queuedCall, replica string, ok bool) {
	q.endIdleThrottles(now)
	for {
		var l *lane
		l, replica = q.pickLane(now)
		if l == nil {
			q.noteWaitingCalls(now)
			return queuedCall{}, "", false
		}
		call = q.pop(l)
		if isIsolated, _ := q.needsIsolation(call.seq); !isIsolated || l == &q.lostCalls {
			return call, replica, true
		}
		q.lostCalls.Push(call) // its turn has come, but the rules for lost calls apply as well
	}
}

// pickLane returns the lane whose first call is to start next, and the replica for it, or nil.
func (q *functionQueue) pickLane(now time.Time) (*lane, string) {
	if replica, ok := q.pickReplicaForLostCall(now); ok {
		return &q.lostCalls, replica
	}
	isReserved := func(name string) bool { return name == q.reservedReplica }
	next, hasNext := q.peek(&q.dueCalls)
	if refused, ok := q.peek(&q.refusedCalls); ok && (!hasNext || q.refusedPositions[refused.seq].afterSeq < next.seq) {
		replica, ok := q.pickReplica(&q.refusedCalls, now, func(name string) bool {
			// An untried call says more about the replica's capacity than one that may be refused for its own sake.
			wantsProbe := q.throttles[throttleKey{name, false}].wantsProbe(q.slotsByReplica[name], now)
			return isReserved(name) || (hasNext && wantsProbe)
		})
		if ok {
			return &q.refusedCalls, replica
		}
	}
	if hasNext {
		if replica, ok := q.pickReplica(&q.dueCalls, now, isReserved); ok {
			return &q.dueCalls, replica
		}
	}
	return nil, ""
}

// pickReplica returns the ready replica with the fewest running calls, for a call of the given lane. ok is false if the
// function or all of its usable replicas are at their concurrency limits. isExcluded may be nil.
func (q *functionQueue) pickReplica(
	l *lane, now time.Time, isExcluded func(name string) bool,
) (replica string, ok bool) {
	if q.Spec == nil || q.usedSlots >= max(1, q.Spec.NumberParallelRequest) {
		return "", false
	}
	// Starting at the per-replica concurrency limit excludes the replicas that have reached it.
	fewestSlots := q.configuredReplicaLimit()
	for _, name := range q.ReadyReplicas {
		usedSlots := q.slotsByReplica[name]
		if usedSlots >= fewestSlots {
			continue
		}
		if usableAt, isSkipped := q.skipReplicaUntil[name]; isSkipped && now.Before(usableAt) {
			continue
		}
		if !q.throttles[throttleKey{name, l == &q.refusedCalls}].admits(usedSlots, now) || q.runsLastAttempt(name) {
			continue
		}
		if isExcluded == nil || !isExcluded(name) {
			replica = name
			fewestSlots = usedSlots
			ok = true
		}
	}
	return replica, ok
}

// nextReplicaUsableAt returns the earliest time at which a skipped or throttled replica can take more calls,
// or the zero time if there is none.
func (q *functionQueue) nextReplicaUsableAt(now time.Time) (retryAt time.Time) {
	consider := func(usableAt time.Time) {
		if usableAt.After(now) && (retryAt.IsZero() || usableAt.Before(retryAt)) {
			retryAt = usableAt
		}
	}
	consider(q.reservedUntil)
	for _, drop := range q.lastDrops {
		consider(drop.at.Add(crashSettleTime))
	}
	for _, usableAt := range q.skipReplicaUntil {
		consider(usableAt)
	}
	for _, t := range q.throttles {
		consider(t.probeAt)
	}
	return retryAt
}
