package disk

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const stallLimit = 3 * time.Second

func TestMonitorDetectsStallPromptly(t *testing.T) {
	t.Parallel()
	for start := time.Duration(0); start < 3*stallLimit; start += 50 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			w, noticed := NewWriteWatch(1), make(chan time.Duration, 100)
			go w.Monitor(t.Context(), stallLimit, func(longest time.Duration) bool {
				if longest > stallLimit {
					noticed <- longest
				}
				return false
			})
			<-time.After(start)
			_ = w.Slot(0).TrackWrite(func() error {
				if after := <-noticed; after > stallLimit+stallLimit/10 {
					t.Errorf("a write that begins at %v is noticed after %v", start, after)
				}
				return nil
			})
		})
	}
}

func TestMonitorPollsFasterOnlyWhenAlarmed(t *testing.T) {
	t.Parallel()
	for alarmed, want := range map[bool]int32{false: 10, true: 100} {
		synctest.Test(t, func(t *testing.T) {
			var reports atomic.Int32
			go NewWriteWatch(1).Monitor(t.Context(), stallLimit, func(time.Duration) bool {
				reports.Add(1)
				return alarmed
			})
			<-time.After(10*stallLimit + time.Millisecond)
			if got := reports.Load(); got != want {
				t.Errorf("alarmed %v: %d reports, want %d", alarmed, got, want)
			}
		})
	}
}
