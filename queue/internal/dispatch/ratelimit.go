package dispatch

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// timerTolerance is how late an attempt may start without delaying the following ones. Timers fire late, and
	// cannot fire as often as a high rate would need.
	timerTolerance = 5 * time.Millisecond
	// maxHandoverPause limits how long a new leader waits in any case, because its clock may be ahead of the one that
	// timed the last attempt.
	maxHandoverPause = time.Second
	// shortageWindow is how long a lack of replicas is remembered. Meanwhile, the scaler gets the calls that the rate
	// allows in this time as its backlog.
	shortageWindow = time.Second
)

// rateLimiter spaces the attempts of one function. It saves up nothing, so a pause is never followed by a burst.
type rateLimiter struct {
	limit     function.RateLimit
	interval  time.Duration // 0 if there is no limit, or an invalid one
	isInvalid bool

	leaderSince time.Time
	// lastAt is when the latest attempt, that of lastCall, was scheduled. previousAt is the same for the one before.
	lastAt, previousAt time.Time
	lastCall           raftcmd.ID
	hasBacklog         bool      // a call has been waiting for the limit since lastAt
	shortageAt         time.Time // when the limit last allowed an attempt that no replica could take
}

func (r *rateLimiter) configure(spec *function.Specification) {
	r.limit = ""
	if spec != nil {
		r.limit = spec.Configuration.DefaultAsync.RateLimit
	}
	interval, isValid := r.limit.Interval()
	r.interval = interval
	r.isInvalid = !isValid
}

// nextAt returns the earliest time for the next attempt, or the zero time if no time applies.
func (r *rateLimiter) nextAt() time.Time {
	if r.interval == 0 || r.lastAt.IsZero() {
		return time.Time{}
	}
	return maxTime(r.lastAt.Add(r.interval), r.leaderSince.Add(min(r.interval, maxHandoverPause)))
}

func (r *rateLimiter) allows(now time.Time) bool { return !r.isInvalid && !now.Before(r.nextAt()) }

// take records an attempt that the limit allows.
func (r *rateLimiter) take(id raftcmd.ID, now time.Time, hasMoreCalls bool) {
	scheduledAt := now
	if r.hasBacklog {
		scheduledAt = maxTime(r.nextAt(), now.Add(-timerTolerance))
	}
	r.previousAt = r.lastAt
	r.lastAt = scheduledAt
	r.lastCall = id
	r.hasBacklog = hasMoreCalls
}

// refund undoes the latest attempt if it was that of this call, whose request was never sent.
func (r *rateLimiter) refund(id raftcmd.ID) {
	if r.lastCall == id {
		r.lastAt = r.previousAt
		r.hasBacklog = false
	}
}

// noteNoAttempt records that the limit allows an attempt, but none can start. A cold start is no shortage.
func (r *rateLimiter) noteNoAttempt(now time.Time, areReplicasBusy bool) {
	r.hasBacklog = false
	if areReplicasBusy {
		r.shortageAt = now
	}
}

// applyRateLimit leaves only those calls in d.Queued that another replica could start.
func (q *functionQueue) applyRateLimit(d *wire.FunctionDemand, now time.Time) {
	r := &q.rate
	if r.limit == "" {
		return
	}
	var startable uint64
	lacksReplicas := r.shortageAt.After(r.lastAt) || now.Sub(r.shortageAt) < shortageWindow
	switch {
	case r.isInvalid:
	case lacksReplicas && q.usedSlots > 0:
		startable = uint64(max(1, shortageWindow/r.interval))
	case r.allows(now):
		startable = 1
	}
	d.RateLimit = string(r.limit)
	d.RateLimited = d.GetQueued() - min(d.GetQueued(), startable)
	d.Queued -= d.GetRateLimited()
	d.Waiting += d.GetRateLimited()
	// The scaler wakes the function for its next attempt, and may let it sleep until then.
	if d.GetRateLimited() > 0 {
		d.HasNextTry = true
		d.NextTryInMs = 0
	}
	d.HasNextTry = d.GetHasNextTry() && !r.isInvalid
	if d.GetHasNextTry() && !r.allows(now) {
		d.NextTryInMs = max(d.GetNextTryInMs(), uint64(r.nextAt().Sub(now).Milliseconds()))
	}
}
