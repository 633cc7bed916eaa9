package counters

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
)

// outcomeTTL is how long a call stays among the recent ones. After that, an idle edge no longer reports it.
const outcomeTTL = 10 * time.Minute

// Outcomes remembers how a function's most recent calls ended, for detecting health issues. Recording a
// success is a single atomic addition. It is timestamped by the next Snapshot, which the edge takes every
// second while there are calls. Outcomes is safe for concurrent use.
type Outcomes struct {
	successes atomic.Uint64 // not yet timestamped

	mu              sync.Mutex     // guards the fields below
	last            []health.Call  // oldest first
	seconds         []secondBucket // the window that package health evaluates, oldest first
	lastAttempt     time.Time
	attemptDuration time.Duration
}

// secondBucket counts the calls that ended within one second.
type secondBucket struct {
	start         time.Time
	ended, failed uint64
}

func isFailure(status int) bool { return status == 0 || status >= http.StatusInternalServerError }

// Record adds a call that ended with the given status. Status 0 means that there was no complete response.
func (o *Outcomes) Record(status int) {
	if !isFailure(status) {
		o.successes.Add(1)
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.advance(now)
	o.add(health.Call{At: now, Failed: true, Status: status}, 1)
}

// RecordAttempt is like Record for an attempt of an async call, which also shows that the function's queue is
// making progress.
func (o *Outcomes) RecordAttempt(status int, took time.Duration) {
	o.Record(status)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastAttempt = time.Now()
	if !isFailure(status) {
		o.attemptDuration = max(took, o.attemptDuration-o.attemptDuration/8) // a decaying maximum
	}
}

// Snapshot returns the recent outcomes.
func (o *Outcomes) Snapshot(now time.Time) health.Calls {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advance(now)
	calls := health.Calls{Last: slices.Clone(o.last), LastAttemptAt: o.lastAttempt, AttemptDuration: o.attemptDuration}
	for _, s := range o.seconds {
		calls.Ended, calls.Failed = calls.Ended+s.ended, calls.Failed+s.failed
	}
	return calls
}

// advance drops expired entries and timestamps new successes.
func (o *Outcomes) advance(now time.Time) {
	o.seconds = slices.DeleteFunc(o.seconds, func(s secondBucket) bool { return now.Sub(s.start) > health.RateWindow })
	for len(o.last) > 0 && now.Sub(o.last[0].At) > outcomeTTL {
		o.last = o.last[1:]
	}
	if n := o.successes.Swap(0); n > 0 {
		o.add(health.Call{At: now}, n)
	}
}

// add appends call n times.
func (o *Outcomes) add(call health.Call, n uint64) {
	kept := int(min(n, health.RecentCallCount))
	o.last = slices.Delete(o.last, 0, max(0, len(o.last)+kept-health.RecentCallCount))
	for range kept {
		o.last = append(o.last, call)
	}
	if len(o.seconds) == 0 || call.At.Sub(o.seconds[len(o.seconds)-1].start) >= time.Second {
		o.seconds = append(o.seconds, secondBucket{start: call.At})
	}
	s := &o.seconds[len(o.seconds)-1]
	s.ended += n
	if call.Failed {
		s.failed += n
	}
}
