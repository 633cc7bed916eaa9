package dispatch

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A function signals that it is busy by responding with one of busyStatuses. The call is then postponed
// without using up an attempt, and the replica is throttled to the number of calls that it was handling at
// the time. Throttling keeps waiting cheap, because most waiting calls are not sent at all until there is
// capacity.

const (
	// maxBusyDuration is how long one call may keep getting busy responses that lack a Retry-After header.
	// After that, they count as failed attempts.
	maxBusyDuration = time.Hour
	// These bound the delay of a call after a busy response; see backoffAfter.
	minCallBackoff, maxCallBackoff = 100 * time.Millisecond, time.Minute
	// These bound the pause of a replica that gives a busy response although it handles no other async calls.
	minReplicaBackoff, maxReplicaBackoff = 50 * time.Millisecond, 10 * time.Second
	// responsesPerLimitIncrease is the number of consecutive non-busy responses that raise a throttled
	// replica's concurrency limit by 1.
	responsesPerLimitIncrease = 20
)

// busyStatuses are the HTTP statuses which indicate that a function is overloaded or not ready, rather than
// that the request is at fault.
var busyStatuses = []uint32{408, 423, 425, 429, 503}

// isBusyResponse reports whether the result indicates that the function is busy. Only a direct HTTP response
// (TRY_OUTCOME_ANSWERED) can do so, not a result that the function reports later by callback. Without
// Retry-After, a status for which the function has its own retry settings does not count as busy.
func (p retryPolicy) isBusyResponse(result attemptResult) bool {
	if result.outcome != wire.TryOutcome_TRY_OUTCOME_ANSWERED || result.fromCallback ||
		!slices.Contains(busyStatuses, result.status) {
		return false
	}
	config, status := p.asyncConfig(), int(result.status)
	return !slices.Contains(config.HttpStatusSuccess, status) &&
		(result.retryAfter > 0 || p.spec == nil || !config.HasCustomRetries(status))
}

// asyncConfig returns the function's settings for async calls, or the zero value if they are unknown.
func (p retryPolicy) asyncConfig() (c function.RetryConfiguration) {
	if p.spec != nil {
		c = p.spec.Configuration.DefaultAsync
	}
	return c
}

// backoffAfter returns the next delay, which is the time waited so far, clamped to the bounds. The total wait
// thus doubles with each delay.
func backoffAfter(waited, minDelay, maxDelay time.Duration) time.Duration {
	return min(max(waited, minDelay), maxDelay)
}

// addJitter shortens a delay by up to a quarter, so that calls that were postponed together are not retried
// together.
func addJitter(delay time.Duration, id raftcmd.ID, nowMs int64) time.Duration {
	// Multiplicative hashing mixes the inputs. The top 10 bits then select 0 to 1023 parts in 4096 of the
	// delay.
	pseudoRandom := (binary.BigEndian.Uint64(id[8:]) ^ uint64(nowMs)) * 0x9E3779B97F4A7C15
	return delay - time.Duration(pseudoRandom>>54)*delay/4096
}

// replicaThrottle is the adaptive concurrency limit of a replica that has given a busy response. It is not
// replicated, so a new leader starts without throttles.
type replicaThrottle struct {
	limit              int // maximum number of concurrent calls
	consecutiveNonBusy int // consecutive non-busy responses since limit last changed
	// totalNonBusy counts non-busy responses since this throttle was created. Its growth during an attempt is
	// used to estimate how many other calls the replica was handling.
	totalNonBusy   int
	lastBusyStatus uint32
	lastBusyAt     time.Time
	// unavailableSince is when the replica began to give busy responses while it handled no other async
	// calls. It gets no calls before blockedUntil. Both are zero while the replica is working.
	unavailableSince, blockedUntil time.Time
}

// updateThrottle adjusts a replica's throttle for the result of an attempt that still holds its concurrency
// slot. responseCountAtStart is what nonBusyResponseCount returned when the attempt began.
func (q *functionQueue) updateThrottle(
	replica string, responseCountAtStart int, result attemptResult, isBusy bool, now time.Time,
) {
	throttle := q.throttles[replica]
	if !isBusy {
		if throttle == nil || result.outcome != wire.TryOutcome_TRY_OUTCOME_ANSWERED {
			return
		}
		throttle.unavailableSince, throttle.blockedUntil = time.Time{}, time.Time{}
		throttle.totalNonBusy++
		throttle.consecutiveNonBusy++
		if throttle.consecutiveNonBusy < responsesPerLimitIncrease {
			return
		}
		throttle.consecutiveNonBusy = 0
		throttle.limit++
		if throttle.limit >= q.configuredReplicaLimit() {
			delete(q.throttles, replica)
		}
		return
	}
	if throttle == nil {
		throttle = &replicaThrottle{limit: q.configuredReplicaLimit()}
		q.throttles[replica] = throttle
	}
	// Estimate how many other calls the replica was handling when this attempt began: those that hold a slot
	// now, minus this one, plus those that got a non-busy response in the meantime. The attempt was within
	// the limit, so there were at most limit-1 others.
	otherCalls := min(q.slotsByReplica[replica]-1+throttle.totalNonBusy-responseCountAtStart, throttle.limit-1)
	throttle.limit = max(1, otherCalls)
	throttle.consecutiveNonBusy = 0
	throttle.lastBusyStatus = result.status
	throttle.lastBusyAt = now
	if otherCalls > 0 {
		return
	}
	if throttle.unavailableSince.IsZero() {
		throttle.unavailableSince = now
	}
	backoff := backoffAfter(now.Sub(throttle.unavailableSince), minReplicaBackoff, maxReplicaBackoff)
	if retryAfter := result.clampedRetryAfter(); retryAfter > 0 {
		backoff = retryAfter
	}
	throttle.blockedUntil = now.Add(backoff)
}

// nonBusyResponseCount returns the number of non-busy responses from a throttled replica, or 0 if it is not
// throttled.
func (q *functionQueue) nonBusyResponseCount(replica string) int {
	if throttle := q.throttles[replica]; throttle != nil {
		return throttle.totalNonBusy
	}
	return 0
}

// configuredReplicaLimit returns the concurrency limit of a replica that is not throttled.
func (q *functionQueue) configuredReplicaLimit() int {
	// Spec, the function's settings, is nil if the function is not deployed.
	if q.Spec == nil {
		return 1
	}
	return max(1, q.Spec.NumberParallelRequestPerPod)
}

// addThrottleInfo adds the function's effective concurrency limit (AtOnce) and its latest busy response to
// demand, the report for the scalers, if throttling has lowered the limit below the configured one.
func (q *functionQueue) addThrottleInfo(demand *wire.FunctionDemand, now time.Time) {
	if len(q.throttles) == 0 || q.Spec == nil {
		return
	}
	effectiveLimit := 0
	var lastBusy *replicaThrottle
	for _, name := range q.ReadyReplicas {
		throttle := q.throttles[name]
		if throttle == nil {
			effectiveLimit += q.configuredReplicaLimit()
			continue
		}
		effectiveLimit += min(throttle.limit, q.configuredReplicaLimit())
		if lastBusy == nil || throttle.lastBusyAt.After(lastBusy.lastBusyAt) {
			lastBusy = throttle
		}
	}
	if lastBusy != nil && effectiveLimit < max(1, q.Spec.NumberParallelRequest) {
		demand.AtOnce, demand.BusyStatus = uint32(effectiveLimit), lastBusy.lastBusyStatus
		demand.BusyAgoMs = uint64(max(now.Sub(lastBusy.lastBusyAt), 0).Milliseconds())
	}
}
