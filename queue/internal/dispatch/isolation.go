package dispatch

import (
	"slices"
	"time"
)

// Any of the calls that were lost in a crash may have caused it. Most crashes have another cause, so the first retry is
// an ordinary attempt. The later ones, and the last in any case, are isolated: a replica runs one of them at a time.
// A last attempt also waits for its replica to empty, and no call joins it.
//
// A connection that closes without a response counts as a crash only if the replica has lost another call with it, or
// if the queue's leader has changed meanwhile.
const (
	firstIsolatedAttempt = 3
	// maxIsolationWait is how long a last attempt waits for the other calls of its replica to end.
	maxIsolationWait = 5 * time.Second
)

// isolation is the state of a function's isolated attempts. The maps are keyed by replica.
type isolation struct {
	isolatedAttempts map[string][]isolatedAttempt // several only if this leader did not start them as such
	longAttempts     map[string]longAttempts
	// reservedReplica gets no calls, so that it empties for a last attempt. That starts anyway at reservedUntil.
	reservedReplica string
	reservedUntil   time.Time
}

type isolatedAttempt struct {
	seq    uint64
	isLast bool
}

// longAttempts counts the attempts that have outlasted a reservation. No other last attempt waits for them, or each
// lost call would hold up the replica for maxIsolationWait.
type longAttempts struct {
	count         int
	startedBefore time.Time
}

// needsIsolation reports whether the next attempt of a call is isolated, and whether it is the call's last.
func (q *functionQueue) needsIsolation(seq uint64) (isIsolated, isLast bool) {
	call := q.interruptedCalls[seq]
	if call == nil || !call.wasInCrash || call.endedAttempts == 0 {
		return false, false
	}
	limit := call.maxAttempts
	if q.Spec != nil {
		limit = maxAttempts(q.Spec)
	}
	next := call.endedAttempts + 1
	return next >= min(firstIsolatedAttempt, limit), next >= limit
}

func (q *functionQueue) runsLastAttempt(replica string) bool {
	return slices.ContainsFunc(q.isolatedAttempts[replica], func(att isolatedAttempt) bool { return att.isLast })
}

// pickReplicaForLostCall returns the replica on which the first call of lostCalls can start now. If that call has to
// wait for a replica to empty, it reserves one.
func (q *functionQueue) pickReplicaForLostCall(now time.Time) (replica string, ok bool) {
	call, hasCall := q.peek(&q.lostCalls)
	_, isLast := q.needsIsolation(call.seq)
	if !isLast {
		q.reservedReplica = ""
	}
	if !hasCall {
		return "", false
	}
	replica, ok = q.pickReplica(&q.lostCalls, now, func(name string) bool {
		return len(q.isolatedAttempts[name]) > 0 || q.mayBeDying(name, now)
	})
	if !ok || !isLast || q.slotsByReplica[replica] == 0 {
		return replica, ok
	}
	isOtherReplica := func(name string) bool { return name != q.reservedReplica }
	if _, isUsable := q.pickReplica(&q.lostCalls, now, isOtherReplica); !isUsable {
		q.reservedReplica = replica
		q.reservedUntil = now.Add(maxIsolationWait)
	}
	replica = q.reservedReplica
	if slots := q.slotsByReplica[replica]; slots > q.longAttempts[replica].count {
		if now.Before(q.reservedUntil) {
			return "", false
		}
		q.longAttempts[replica] = longAttempts{count: slots, startedBefore: now}
	}
	return replica, !q.mayBeDying(replica, now)
}

// beginIsolation follows a call that takes a slot of the replica.
func (q *functionQueue) beginIsolation(replica string, seq uint64) {
	if replica == q.reservedReplica {
		q.reservedReplica = ""
	}
	if isIsolated, isLast := q.needsIsolation(seq); isIsolated {
		q.isolatedAttempts[replica] = append(q.isolatedAttempts[replica], isolatedAttempt{seq, isLast})
	}
}

// endIsolation follows a call that has released a slot of the replica.
func (q *functionQueue) endIsolation(replica string, seq uint64) {
	others := slices.DeleteFunc(q.isolatedAttempts[replica], func(att isolatedAttempt) bool { return att.seq == seq })
	if len(others) > 0 {
		q.isolatedAttempts[replica] = others
	} else {
		delete(q.isolatedAttempts, replica)
	}
}

// uncountLongAttempt follows an attempt that has released its slot.
func (q *functionQueue) uncountLongAttempt(att *attempt) {
	if long, ok := q.longAttempts[att.Replica]; ok && att.startedAt.Before(long.startedBefore) {
		long.count--
		q.longAttempts[att.Replica] = long
	}
}

// isHeldUpByIsolation reports whether due calls wait for an isolated attempt, and not for a concurrency slot.
func (q *functionQueue) isHeldUpByIsolation() bool {
	if q.Spec == nil || q.usedSlots >= q.Spec.NumberParallelRequest {
		return false
	}
	_, hasLostCall := q.peek(&q.lostCalls)
	return slices.ContainsFunc(q.ReadyReplicas, func(name string) bool {
		holdsUpLostCall := hasLostCall && (name == q.reservedReplica || len(q.isolatedAttempts[name]) > 0)
		return q.slotsByReplica[name] < q.configuredReplicaLimit() && (holdsUpLostCall || q.runsLastAttempt(name))
	})
}
