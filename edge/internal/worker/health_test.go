package worker

import (
	"slices"
	"testing"
	"time"
)

// A worker that never responds is first pinged after 15 s if it is idle, or after 1 s if it has calls, and
// then every 3 s.
func TestPingSchedule(t *testing.T) {
	for isBusy, wantPingSeconds := range map[bool][]int{false: {15, 18}, true: {1, 4, 7, 10, 13, 16, 19}} {
		var tracker pingTracker
		var pingSeconds []int
		var unansweredFor time.Duration
		timeAtSecond := func(second int) time.Time { return time.Unix(int64(1000+second), 0) }
		for second := range 21 {
			var shouldPing bool
			// false means that nothing was received from the worker.
			shouldPing, unansweredFor = tracker.tick(timeAtSecond(second), false, isBusy)
			if shouldPing {
				pingSeconds = append(pingSeconds, second)
			}
		}
		if !slices.Equal(pingSeconds, wantPingSeconds) ||
			unansweredFor != timeAtSecond(20).Sub(timeAtSecond(wantPingSeconds[0])) {
			t.Errorf("busy %t: pinged at %v, unanswered for %v", isBusy, pingSeconds, unansweredFor)
		}
		// true means that something, such as a pong, was received.
		if shouldPing, unansweredFor := tracker.tick(timeAtSecond(21), true, isBusy); shouldPing || unansweredFor != 0 {
			t.Errorf("after a pong: ping %t, %v", shouldPing, unansweredFor)
		}
	}
}
