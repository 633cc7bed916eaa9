package disk

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// stallLimit is the age above which a write in progress counts as stalled.
const stallLimit = 3 * time.Second

func TestMonitorDetectsStallPromptly(t *testing.T) {
	t.Parallel()
	for writeDelay := time.Duration(0); writeDelay < 3*stallLimit; writeDelay += 50 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			// The watch tracks one writer, which registers its writes in Slot(0). Monitor passes the age of
			// the oldest write in progress to the callback, which returns false to keep the normal polling
			// interval.
			w, stallReports := NewWriteWatch(1), make(chan time.Duration, 100)
			go w.Monitor(t.Context(), stallLimit, func(oldestAge time.Duration) bool {
				if oldestAge > stallLimit {
					stallReports <- oldestAge
				}
				return false
			})
			<-time.After(writeDelay)
			_ = w.Slot(0).TrackWrite(func() error {
				if reportedAge := <-stallReports; reportedAge > stallLimit+stallLimit/10 {
					t.Errorf("a write that begins at %v is noticed after %v", writeDelay, reportedAge)
				}
				return nil
			})
		})
	}
}

// With no write in progress, Monitor calls its callback once per stallLimit. While the callback returns true
// ("alarmed"), Monitor calls it ten times as often.
func TestMonitorPollsFasterOnlyWhenAlarmed(t *testing.T) {
	t.Parallel()
	for isAlarmed, wantReports := range map[bool]int32{false: 10, true: 100} {
		synctest.Test(t, func(t *testing.T) {
			var reports atomic.Int32
			go NewWriteWatch(1).Monitor(t.Context(), stallLimit, func(time.Duration) bool {
				reports.Add(1)
				return isAlarmed
			})
			<-time.After(10*stallLimit + time.Millisecond)
			if got := reports.Load(); got != wantReports {
				t.Errorf("alarmed %v: %d reports, want %d", isAlarmed, got, wantReports)
			}
		})
	}
}
