package dispatch

import (
	"encoding/binary"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A function signals that it is busy by responding with 429, 503 or the like. The call is then postponed
// without using up an attempt, and the replica is throttled to the number of calls that it was handling at
// the time. Throttling keeps waiting cheap, because most waiting calls are not sent at all until there is
// capacity.

const (
	// maxBusyDuration is how long one call may keep getting busy responses that lack a Retry-After header.
	// After that, they count as failed attempts.
	maxBusyDuration = time.Hour
	// These bound the delay of a call after a busy response; see backoffAfter.
	minCallBackoff, maxCallBackoff = 100 * time.Millisecond, time.Minute
)

// isBusyResponse reports whether the result indicates that the function is busy. Only a direct HTTP response
// (TRY_OUTCOME_ANSWERED) can do so, not a result that the function reports later by callback.
func (p retryPolicy) isBusyResponse(result attemptResult) bool {
	return result.outcome == wire.TryOutcome_TRY_OUTCOME_ANSWERED && !result.fromCallback &&
		p.spec.IsBusy(int(result.status), result.retryAfter > 0)
}

// isBusyStatus reports whether status means busy for a function without retry settings.
func isBusyStatus(status uint32) bool { return retryPolicy{}.spec.IsBusy(int(status), false) }

// asyncConfig returns the function's settings for async calls, or the defaults if it has been removed.
func (p retryPolicy) asyncConfig() function.RetryConfiguration {
	if p.spec == nil {
		return function.Default().Configuration.DefaultAsync
	}
	return p.spec.Configuration.DefaultAsync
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
