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
			// The watch has one writer, which uses Slot(0). The callback's result, false, declines faster
			// polling.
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

// Monitor normally reports once per stallLimit. If the callback returns true (is alarmed), it does so ten
// times as often.
func TestMonitorPollsFasterOnlyWhenAlarmed(t *testing.T) {
	t.Parallel()
	for keepPolling, wantReports := range map[bool]int32{false: 10, true: 100} {
		synctest.Test(t, func(t *testing.T) {
			var reports atomic.Int32
			go NewWriteWatch(1).Monitor(t.Context(), stallLimit, func(time.Duration) bool {
				reports.Add(1)
				return keepPolling
			})
			<-time.After(10*stallLimit + time.Millisecond)
			if got := reports.Load(); got != wantReports {
				t.Errorf("alarmed %v: %d reports, want %d", keepPolling, got, wantReports)
			}
		})
	}
}
