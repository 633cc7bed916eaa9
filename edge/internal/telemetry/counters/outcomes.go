package counters

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	health "github.com/slimfaas/slimfaas/edge/internal/health"
)

// remembered is how long a call is among the last ones. After that, the reports of an idle edge say nothing of it.
const remembered = 10 * time.Minute

// Outcomes remembers how the last calls of a function ended, for the rule of troubles. A success is one atomic
// addition. It gets its time from the next Read, and the edge reads each second while calls come. Safe for concurrent
// use.
type Outcomes struct {
	successes atomic.Uint64 // that have no time yet

	mu        sync.Mutex    // guards the fields below
	last      []health.Call // the oldest first
	seconds   []second      // of trouble.Lately, the oldest first
	attempted time.Time
	takes     time.Duration
}

// second sums the calls that ended within a second.
type second struct {
	began         time.Time
	ended, failed uint64
}

func fails(status int) bool { return status == 0 || status >= http.StatusInternalServerError }

// Note a call that has ended with a status; 0: the function gave no whole answer.
func (o *Outcomes) Note(status int) {
	if !fails(status) {
		o.successes.Add(1)
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.advance(now)
	o.add(health.Call{At: now, Failed: true, Status: status}, 1)
}

// NoteAttempt is Note for an attempt of an async call, which also shows that the function's queue moves.
func (o *Outcomes) NoteAttempt(status int, took time.Duration) {
	o.Note(status)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.attempted = time.Now()
	if !fails(status) {
		o.takes = max(took, o.takes-o.takes/8) // one long attempt fades over some dozen short ones
	}
}

// Read what is remembered.
func (o *Outcomes) Read(now time.Time) health.Calls {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advance(now)
	calls := health.Calls{Last: slices.Clone(o.last), Attempted: o.attempted, AttemptTakes: o.takes}
	for _, s := range o.seconds {
		calls.Ended, calls.Failed = calls.Ended+s.ended, calls.Failed+s.failed
	}
	return calls
}

// advance forgets what is old, and gives new successes their time.
func (o *Outcomes) advance(now time.Time) {
	o.seconds = slices.DeleteFunc(o.seconds, func(s second) bool { return now.Sub(s.began) > health.Lately })
	for len(o.last) > 0 && now.Sub(o.last[0].At) > remembered {
		o.last = o.last[1:]
	}
	if n := o.successes.Swap(0); n > 0 {
		o.add(health.Call{At: now}, n)
	}
}

// add a call n times.
func (o *Outcomes) add(call health.Call, n uint64) {
	kept := int(min(n, health.LastCalls))
	o.last = slices.Delete(o.last, 0, max(0, len(o.last)+kept-health.LastCalls))
	for range kept {
		o.last = append(o.last, call)
	}
	if len(o.seconds) == 0 || call.At.Sub(o.seconds[len(o.seconds)-1].began) >= time.Second {
		o.seconds = append(o.seconds, second{began: call.At})
	}
	s := &o.seconds[len(o.seconds)-1]
	s.ended += n
	if call.Failed {
		s.failed += n
	}
}
