package dispatch

import (
	"cmp"
	"maps"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// throttleIdleTimeout ends a throttle on which no call has waited for that long.
	throttleIdleTimeout = 10 * time.Second
	// probeInterval is how often a throttle lets one call beyond its limit.
	probeInterval = time.Second
	// minReplicaBackoff is the first interval once a replica has refused its only call, because its previous call may
	// have been about to end. maxReplicaBackoff is the longest interval between calls that are refused again and again.
	minReplicaBackoff, maxReplicaBackoff = 50 * time.Millisecond, 9 * time.Second
	// maxFullProbeInterval bounds how long Retry-After postpones the next probe of a replica that is full.
	maxFullProbeInterval = time.Minute
	// responsesPerProbe is the number of non-busy responses after which a probe is due early.
	responsesPerProbe = 20
)

// throttleKey names one of a replica's two throttles. A busy response may be about the replica, or only about the
// call, as when one customer is over quota. A call that is refused again suggests the latter, so it tightens only the
// throttle for calls that have been refused.
type throttleKey struct {
	replica         string
	forRefusedCalls bool
}

// throttle is the adaptive concurrency limit of a replica that has given a busy response. The limit falls to the number
// of other calls that the replica was running, which is 0 if it refuses everything. Each probe, a call beyond the
// limit, raises it again. Throttles are not replicated, so a new leader starts without them.
type throttle struct {
	limit         int
	probeAt       time.Time
	isProbing     bool      // a probe has started beside running calls, and no response has followed
	responses     int       // non-busy responses since limit last changed
	refusingSince time.Time // the first busy response since the last other one, or zero
	neededAt      time.Time // when a call was last refused or had to wait

	lastBusyStatus uint32
	lastBusyAt     time.Time
}

// admits reports whether a replica that runs usedSlots calls may get another. t is nil if it is not throttled.
func (t *throttle) admits(usedSlots int, now time.Time) bool {
	return t == nil || usedSlots < t.limit || t.wantsProbe(usedSlots, now)
}

// wantsProbe reports whether the replica is at its limit, and due for a call beyond it. t may be nil.
func (t *throttle) wantsProbe(usedSlots int, now time.Time) bool {
	return t != nil && usedSlots >= t.limit && !now.Before(t.probeAt)
}

func (t *throttle) setLimit(limit int, probeAt time.Time) {
	t.limit = limit
	t.probeAt = probeAt
	t.responses = 0
}

// throttleKeyOf returns the key of the throttle that applies to a call.
func (q *functionQueue) throttleKeyOf(replica string, seq uint64) throttleKey {
	_, wasRefused := q.refusals[seq]
	return throttleKey{replica: replica, forRefusedCalls: wasRefused}
}

// noteProbe raises the limit of a replica if the call that has just taken one of its slots is beyond it.
func (q *functionQueue) noteProbe(replica string, seq uint64, now time.Time) {
	if len(q.throttles) == 0 {
		return
	}
	t, usedSlots := q.throttles[q.throttleKeyOf(replica, seq)], q.slotsByReplica[replica]
	if t == nil || usedSlots <= t.limit {
		return
	}
	t.isProbing = usedSlots > 1
	t.setLimit(usedSlots, now.Add(probeInterval))
}

// noteWaitingCalls keeps the throttles from ending that hold back a due call.
func (q *functionQueue) noteWaitingCalls(now time.Time) {
	for key, t := range q.throttles {
		l := &q.dueCalls
		if key.forRefusedCalls {
			l = &q.refusedCalls
		}
		if _, isWaiting := q.peek(l); isWaiting && !t.admits(q.slotsByReplica[key.replica], now) {
			t.neededAt = now
		}
	}
}

// endIdleThrottles deletes the throttles on which no call has waited for throttleIdleTimeout.
func (q *functionQueue) endIdleThrottles(now time.Time) {
	maps.DeleteFunc(q.throttles, func(_ throttleKey, t *throttle) bool {
		return now.Sub(t.neededAt) >= throttleIdleTimeout
	})
}

// relaxThrottles handles a non-busy response from a replica.
func (q *functionQueue) relaxThrottles(replica string, now time.Time) {
	for _, forRefusedCalls := range [...]bool{false, true} {
		t := q.throttles[throttleKey{replica, forRefusedCalls}]
		if t == nil {
			continue
		}
		t.refusingSince = time.Time{}
		t.isProbing = false
		t.responses++
		if t.limit == 0 || t.responses >= responsesPerProbe {
			t.probeAt = now
		}
	}
}

// tightenThrottles handles a busy response to an attempt that still holds its concurrency slot. It reports whether the
// attempt was a probe of a replica that was known to be full.
func (q *functionQueue) tightenThrottles(att *attempt, result attemptResult, now time.Time) (wasProbe bool) {
	q.endIdleThrottles(now)
	key := q.throttleKeyOf(att.Replica, att.Seq)
	q.addRefusal(att.Seq)
	otherCalls := q.slotsByReplica[att.Replica] - 1
	if otherCalls == 0 && len(q.refusals) == 1 {
		return false // one refused call says nothing about an idle replica, and its own delay keeps it waiting
	}
	isFull := false
	if t := q.throttles[key]; t != nil {
		// Of two calls that start together, the replica may refuse either.
		wasProbe = t.isProbing
		isFull = wasProbe && otherCalls > 0 && t.refusingSince.IsZero() // it serves the calls within its limit
		t.isProbing = false
	}
	q.tightenThrottle(key, otherCalls, result, now)
	if t := q.throttles[key]; isFull { // each further probe would make another call wait for the whole Retry-After
		t.probeAt = maxTime(t.probeAt, now.Add(min(result.clampedRetryAfter(), maxFullProbeInterval)))
	}
	if forRefused := (throttleKey{att.Replica, true}); key != forRefused {
		if t := q.throttles[forRefused]; t != nil {
			t.setLimit(min(t.limit, otherCalls), t.probeAt) // a stream of new refusals must not postpone its probe
		} else {
			q.tightenThrottle(forRefused, otherCalls, result, now)
		}
	}
	return wasProbe
}

// tightenThrottle lowers one limit to otherCalls, and sets the time of the next probe.
func (q *functionQueue) tightenThrottle(key throttleKey, otherCalls int, result attemptResult, now time.Time) {
	t := q.throttles[key]
	if t == nil {
		t = &throttle{limit: otherCalls}
		q.throttles[key] = t
	}
	if t.refusingSince.IsZero() {
		t.refusingSince = now
	}
	interval := probeInterval
	if key.forRefusedCalls {
		interval = min(maxReplicaBackoff, cmp.Or(result.clampedRetryAfter(), maxReplicaBackoff))
	}
	if otherCalls == 0 {
		interval = backoffAfter(now.Sub(t.refusingSince), minReplicaBackoff, interval)
	}
	t.setLimit(min(t.limit, otherCalls), now.Add(interval))
	t.neededAt = now
	t.lastBusyStatus = result.status
	t.lastBusyAt = now
}

// configuredReplicaLimit returns the concurrency limit of a replica that is not throttled.
func (q *functionQueue) configuredReplicaLimit() int {
	// Spec, the function's settings, is nil if the function is not deployed.
	if q.Spec == nil {
		return 1
	}
	return max(1, q.Spec.NumberParallelRequestPerPod)
}

// addThrottleInfo adds the function's effective concurrency limit and its latest busy response to
// demand, the report for the scalers, if throttling has lowered the limit below the configured one.
func (q *functionQueue) addThrottleInfo(demand *wire.FunctionDemand, now time.Time) {
	if len(q.throttles) == 0 || q.Spec == nil {
		return
	}
	onlyRefusedCallsWait := q.dueCalls.Len() == 0 && q.refusedCalls.Len() > 0
	effectiveLimit := 0
	var lastBusy *throttle
	for _, name := range q.ReadyReplicas {
		t := q.throttles[throttleKey{name, onlyRefusedCallsWait}]
		if t == nil {
			effectiveLimit += q.configuredReplicaLimit()
			continue
		}
		effectiveLimit += min(max(1, t.limit), q.configuredReplicaLimit())
		if lastBusy == nil || t.lastBusyAt.After(lastBusy.lastBusyAt) {
			lastBusy = t
		}
	}
	if lastBusy != nil && effectiveLimit < max(1, q.Spec.NumberParallelRequest) {
		demand.ThrottledLimit, demand.BusyStatus = uint32(effectiveLimit), lastBusy.lastBusyStatus
		demand.BusyAgoMs = uint64(max(now.Sub(lastBusy.lastBusyAt), 0).Milliseconds())
	}
}
