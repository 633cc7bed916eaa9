package load

import (
	"sync"
	"testing"
)

func TestBusyTimeIncludesOpenCalls(t *testing.T) {
	t.Parallel()
	var c busyTime
	at := func(us uint64) func() uint64 { return func() uint64 { return us } }
	c.begin(100)
	c.begin(150)
	if busy := c.read(at(200)); busy != 150 {
		t.Errorf("two calls that are open: %d us, want 150", busy)
	}
	c.end(250)
	if busy := c.read(at(300)); busy != 300 {
		t.Errorf("one has ended: %d us, want 300", busy)
	}
	c.end(400)
	if busy := c.read(at(1 << 43)); busy != 400 {
		t.Errorf("both have ended: %d us, want 400", busy)
	}
}

func TestBusyTimeStaysBoundedUnderConcurrentCalls(t *testing.T) {
	t.Parallel()
	var c busyTime
	tracker := NewTracker()
	now := func() uint64 { return uint64(tracker.nowNanos()) / 1000 }
	var callers sync.WaitGroup
	const goroutines, calls = 8, 2000
	for range goroutines {
		callers.Go(func() {
			for range calls {
				c.begin(now())
				c.end(now())
			}
		})
	}
	done := make(chan struct{})
	go func() { callers.Wait(); close(done) }()
	for running := true; running; {
		select {
		case <-done:
			running = false
		default:
		}
		if busy, limit := c.read(now), goroutines*now(); busy > limit {
			t.Fatalf("%d us of calls, but %d callers had %d us", busy, goroutines, limit)
		}
	}
	if open := c.packed.Load() & (1<<openBits - 1); open != 0 {
		t.Errorf("%d calls are open", open)
	}
}
