// Package disk monitors a queue node's data directory: its identity file, how full the disk is, stalled
// writes, and the page cache after a failed write. It makes no decisions about Raft; raftnode acts on what it
// reports.
//
// The ballast is a file that reserves space, and is released to let essential writes succeed on a full disk.
package disk

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/rest"
)

// Watch tracks how long writes have been in progress. A stalled disk returns no error, so it can only be
// detected by timing.
type Watch struct {
	start time.Time // base for the slots' times, on the monotonic clock
	slots []*Slot
}

// Slot tracks one writer, which has at most one write in progress.
type Slot struct {
	watch     *Watch
	startedAt atomic.Int64 // nanoseconds after Watch.start, plus one; 0 if idle
}

// NewWatch returns a Watch with one slot for each writer.
func NewWatch(writers int) *Watch {
	w := &Watch{start: time.Now()}
	for range writers {
		w.slots = append(w.slots, &Slot{watch: w})
	}
	return w
}

// Slot returns the slot of writer i.
func (w *Watch) Slot(i int) *Slot { return w.slots[i] }

// Write calls f and tracks it as a write in progress.
func (s *Slot) Write(f func() error) error {
	rest.MarkActive() // a write blocks its thread, so make all CPUs available again
	s.startedAt.Store(int64(time.Since(s.watch.start)) + 1)
	defer s.startedAt.Store(0)
	return f()
}

// Longest returns the age of the oldest write in progress, or 0 if there is none.
func (w *Watch) Longest() (longest time.Duration) {
	now := time.Since(w.start)
	for _, s := range w.slots {
		if since := s.startedAt.Load(); since != 0 {
			longest = max(longest, now-time.Duration(since-1))
		}
	}
	return longest
}

// Monitor calls report with the result of Longest repeatedly, until ctx is done. A write that exceeds limit
// is reported at most limit/10 later. Monitor sleeps for as long as no write can reach the limit, unless
// report returns true; then it polls every limit/10.
func (w *Watch) Monitor(ctx context.Context, limit time.Duration, report func(longest time.Duration) (alarmed bool)) {
	minInterval := max(limit/10, time.Millisecond)
	for delay := minInterval; notify.Pause(ctx, delay); {
		began, longest := time.Now(), w.Longest()
		delay = minInterval
		if !report(longest) {
			delay = max(limit-longest-time.Since(began), minInterval)
		}
	}
}
