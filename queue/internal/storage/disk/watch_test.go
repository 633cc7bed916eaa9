package disk

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const hangs = 3 * time.Second

func TestAWriteThatHangsIsNoticedInTimeWheneverItBegins(t *testing.T) {
	t.Parallel()
	for begins := time.Duration(0); begins < 3*hangs; begins += 50 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			w, noticed := NewWatch(1), make(chan time.Duration, 100)
			go w.Follow(t.Context(), hangs, func(longest time.Duration) bool {
				if longest > hangs {
					noticed <- longest
				}
				return false
			})
			<-time.After(begins)
			_ = w.Slot(0).Write(func() error {
				if after := <-noticed; after > hangs+hangs/10 {
					t.Errorf("a write that begins at %v is noticed after %v", begins, after)
				}
				return nil
			})
		})
	}
}

func TestAWatchRestsWithoutWritesUnlessItIsAlarmed(t *testing.T) {
	t.Parallel()
	for alarmed, want := range map[bool]int32{false: 10, true: 100} {
		synctest.Test(t, func(t *testing.T) {
			var looks atomic.Int32
			go NewWatch(1).Follow(t.Context(), hangs, func(time.Duration) bool {
				looks.Add(1)
				return alarmed
			})
			<-time.After(10*hangs + time.Millisecond)
			if got := looks.Load(); got != want {
				t.Errorf("alarmed %v: %d looks, want %d", alarmed, got, want)
			}
		})
	}
}
