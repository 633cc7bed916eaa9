// Package disk monitors a queue node's data directory: its identity file, how full the disk is, stalled
// writes, and the page cache after a failed write. It makes no decisions about Raft; raftnode acts on what it
// reports.
//
// The ballast is a file that reserves space, and is released to let essential writes succeed on a full disk.
//
// # Failed writes
//
// Linux reports a failed fsync once, and then serves the unwritten data from its cache. After a write fails for any
// reason except a full disk, the node therefore creates the file "distrusted" and exits. The next start drops the
// cached pages with POSIX_FADV_DONTNEED. The file needs no fsync, because a power cut also empties the cache.
//
// Writing the bytes again would not be enough, because ext4 can still return zeros after the next mount. With some
// kernels, ext4 also returns EIO for a block whose first write failed. That start therefore zeroes each block that is
// unreadable and not allocated on disk (FIEMAP_EXTENT_DELALLOC).
//
// # Levels
//
// Each level has a percentage and an amount of free space. If a snapshot needs more than 1 GiB, the three amounts grow
// by the difference. A snapshot needs the size of the state file plus twice the payloads in the log.
package disk

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// WriteWatch tracks how long writes have been in progress. A stalled disk returns no error, so it can only be
// detected by timing.
type WriteWatch struct {
	createdAt time.Time // base for the slots' times, on the monotonic clock
	slots     []*Slot
}

// Slot tracks one writer, which has at most one write in progress.
type Slot struct {
	watch          *WriteWatch
	startedAtNanos atomic.Int64 // nanoseconds after WriteWatch.createdAt, plus one; 0 if idle
}

// NewWriteWatch returns a WriteWatch with one slot for each writer.
func NewWriteWatch(writerCount int) *WriteWatch {
	w := &WriteWatch{createdAt: time.Now()}
	for range writerCount {
		w.slots = append(w.slots, &Slot{watch: w})
	}
	return w
}

// Slot returns the slot of writer i.
func (w *WriteWatch) Slot(i int) *Slot { return w.slots[i] }

// TrackWrite calls f and tracks it as a write in progress.
func (s *Slot) TrackWrite(f func() error) error {
	s.startedAtNanos.Store(int64(time.Since(s.watch.createdAt)) + 1)
	defer s.startedAtNanos.Store(0)
	return f()
}

// OldestWriteAge returns the age of the oldest write in progress, or 0 if there is none.
func (w *WriteWatch) OldestWriteAge() (oldestAge time.Duration) {
	now := time.Since(w.createdAt)
	for _, s := range w.slots {
		if startedAt := s.startedAtNanos.Load(); startedAt != 0 {
			oldestAge = max(oldestAge, now-time.Duration(startedAt-1))
		}
	}
	return oldestAge
}

// Monitor calls report with the result of OldestWriteAge repeatedly, until ctx is done. A write that takes
// longer than limit is reported at most limit/10 after it reaches the limit. If report returns true, the next
// call follows after limit/10. Otherwise Monitor sleeps until the earliest time at which a write could reach
// the limit.
func (w *WriteWatch) Monitor(
	ctx context.Context, limit time.Duration, report func(oldestAge time.Duration) (keepPolling bool),
) {
	minInterval := max(limit/10, time.Millisecond)
	for delay := minInterval; notify.Sleep(ctx, delay); {
		checkedAt, oldestAge := time.Now(), w.OldestWriteAge()
		delay = minInterval
		if !report(oldestAge) {
			delay = max(limit-oldestAge-time.Since(checkedAt), minInterval)
		}
	}
}
