package telemetry

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLogLimiterWritesOneLinePerSecondWithCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var limiter LogLimiter
		var mu sync.Mutex // write is called by timers, too
		writtenLines, reportedEvents := 0, 0
		write := func(suppressedCount int) {
			mu.Lock()
			defer mu.Unlock()
			writtenLines++
			reportedEvents += 1 + suppressedCount
		}
		// snapshot returns the lines written, the events that they account for, and the number of tracked
		// kinds.
		snapshot := func() (int, int, int) {
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			limiter.mu.Lock()
			defer limiter.mu.Unlock()
			return writtenLines, reportedEvents, len(limiter.windowsByKind)
		}
		for range 1000 { // takes 2.5 s in total
			limiter.Write("handshake", write)
			time.Sleep(2500 * time.Microsecond)
		}
		if writtenLines, _, _ := snapshot(); writtenLines != 3 {
			t.Errorf("%d lines in 2.5 s, want 3", writtenLines)
		}
		time.Sleep(time.Second)
		if writtenLines, reportedEvents, _ := snapshot(); writtenLines != 4 || reportedEvents != 1000 {
			t.Errorf("%d lines account for %d, want 4 and 1000", writtenLines, reportedEvents)
		}
		time.Sleep(2 * time.Second)
		limiter.Write("handshake", write)
		if writtenLines, _, kinds := snapshot(); writtenLines != 5 || kinds != 1 {
			t.Errorf("%d lines: the first after a pause is written at once", writtenLines)
		}
		for i := range 10_000 { // each line has a different kind
			limiter.Write(fmt.Sprint(i), write)
		}
		if writtenLines, _, _ := snapshot(); writtenLines > 5+maxLogKinds+1 {
			t.Errorf("%d lines after a burst of distinct kinds", writtenLines)
		}
		time.Sleep(5 * time.Second)
		if _, reportedEvents, kinds := snapshot(); reportedEvents != 11_001 || kinds != 0 {
			t.Errorf("lines account for %d, want 11001; %d kinds are still tracked", reportedEvents, kinds)
		}
	})
}
