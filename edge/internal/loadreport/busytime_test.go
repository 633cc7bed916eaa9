package loadreport

import (
	"sync"
	"testing"
)

func TestBusyTimeIncludesOpenCalls(t *testing.T) {
	t.Parallel()
	var counter busyTime
	fixedClock := func(us uint64) func() uint64 { return func() uint64 { return us } }
	counter.beginCall(100)
	counter.beginCall(150)
	if busyUs := counter.readTotalMicros(fixedClock(200)); busyUs != 150 {
		t.Errorf("two calls that are open: %d us, want 150", busyUs)
	}
	counter.endCall(250)
	if busyUs := counter.readTotalMicros(fixedClock(300)); busyUs != 300 {
		t.Errorf("one has ended: %d us, want 300", busyUs)
	}
	counter.endCall(400)
	if busyUs := counter.readTotalMicros(fixedClock(1 << 43)); busyUs != 400 {
		t.Errorf("both have ended: %d us, want 400", busyUs)
	}
}

func TestBusyTimeStaysBoundedUnderConcurrentCalls(t *testing.T) {
	t.Parallel()
	var counter busyTime
	tracker := NewTracker()
	nowUs := func() uint64 { return uint64(tracker.nowNanos()) / 1000 }
	var callers sync.WaitGroup
	const goroutines, callsPerGoroutine = 8, 2000
	for range goroutines {
		callers.Go(func() {
			for range callsPerGoroutine {
				counter.beginCall(nowUs())
				counter.endCall(nowUs())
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
		if busyUs, limit := counter.readTotalMicros(nowUs), goroutines*nowUs(); busyUs > limit {
			t.Fatalf("%d us of calls, but %d callers had %d us", busyUs, goroutines, limit)
		}
	}
	if openCalls := counter.packed.Load() & (1<<openCallBits - 1); openCalls != 0 {
		t.Errorf("%d calls are open", openCalls)
	}
}
