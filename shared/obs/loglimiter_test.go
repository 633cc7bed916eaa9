package obs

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
		var s LogLimiter
		var mu sync.Mutex // write is called by timers, too
		lines, counted := 0, 0
		write := func(repeated int) {
			mu.Lock()
			defer mu.Unlock()
			lines++
			counted += 1 + repeated
		}
		snapshot := func() (int, int, int) {
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			s.mu.Lock()
			defer s.mu.Unlock()
			return lines, counted, len(s.windowsByKind)
		}
		for range 1000 { // two seconds and a half
			s.Write("handshake", write)
			time.Sleep(2500 * time.Microsecond)
		}
		if lines, _, _ := snapshot(); lines != 3 {
			t.Errorf("%d lines in 2.5 s, want 3", lines)
		}
		time.Sleep(time.Second)
		if lines, counted, _ := snapshot(); lines != 4 || counted != 1000 {
			t.Errorf("%d lines account for %d, want 4 and 1000", lines, counted)
		}
		time.Sleep(2 * time.Second)
		s.Write("handshake", write)
		if lines, _, kinds := snapshot(); lines != 5 || kinds != 1 {
			t.Errorf("%d lines: the first after a pause is written at once", lines)
		}
		for i := range 10_000 { // each of its own kind
			s.Write(fmt.Sprint(i), write)
		}
		if lines, _, _ := snapshot(); lines > 5+maxLogKinds+1 {
			t.Errorf("%d lines after a burst of distinct kinds", lines)
		}
		time.Sleep(5 * time.Second)
		if _, counted, kinds := snapshot(); counted != 11_001 || kinds != 0 {
			t.Errorf("lines account for %d, want 11001; %d kinds are still tracked", counted, kinds)
		}
	})
}
