// Package disk checks the disk of a queue node: whose directory this is, how full the disk is, and whether writes hang. It decides nothing
// about Raft; raftnode acts on what it says.
package disk

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/rest"
)

// Watch tells how long the longest write under way has taken. A hung disk answers nothing, so nobody else would say.
type Watch struct {
	start time.Time // of this watch: the slots count from it, on the monotonic clock
	slots []*Slot
}

// Slot is one writer, which has at most one write under way.
type Slot struct {
	watch *Watch
	since atomic.Int64 // nanoseconds after start, plus one; 0: nothing under way
}

// NewWatch over a fixed number of writers.
func NewWatch(writers int) *Watch {
	w := &Watch{start: time.Now()}
	for range writers {
		w.slots = append(w.slots, &Slot{watch: w})
	}
	return w
}

// Slot of one writer.
func (w *Watch) Slot(i int) *Slot { return w.slots[i] }

// Write runs a write under watch.
func (s *Slot) Write(f func() error) error {
	rest.Work() // a write keeps its processor for a while
	s.since.Store(int64(time.Since(s.watch.start)) + 1)
	defer s.since.Store(0)
	return f()
}

// Longest write under way; 0: none.
func (w *Watch) Longest() (longest time.Duration) {
	now := time.Since(w.start)
	for _, s := range w.slots {
		if since := s.since.Load(); since != 0 {
			longest = max(longest, now-time.Duration(since-1))
		}
	}
	return longest
}

// Follow tells look of the longest write again and again, until ctx ends. look hears of a write that takes longer than
// limit at most a tenth of the limit later. Follow rests while no write can reach the limit, unless look is alarmed.
func (w *Watch) Follow(ctx context.Context, limit time.Duration, look func(longest time.Duration) (alarmed bool)) {
	often := max(limit/10, time.Millisecond)
	for pause := often; notify.Pause(ctx, pause); {
		began, longest := time.Now(), w.Longest()
		pause = often
		if !look(longest) {
			pause = max(limit-longest-time.Since(began), often)
		}
	}
}
