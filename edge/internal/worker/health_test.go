package worker

import (
	"slices"
	"testing"
	"time"
)

func TestPingSchedule(t *testing.T) {
	for busy, want := range map[bool][]int{false: {15, 18}, true: {1, 4, 7, 10, 13, 16, 19}} {
		var p pingTracker
		var pinged []int
		var unanswered time.Duration
		at := func(second int) time.Time { return time.Unix(int64(1000+second), 0) }
		for second := range 21 {
			var ping bool
			ping, unanswered = p.tick(at(second), false, busy)
			if ping {
				pinged = append(pinged, second)
			}
		}
		if !slices.Equal(pinged, want) || unanswered != at(20).Sub(at(want[0])) {
			t.Errorf("busy %t: pinged at %v, unanswered for %v", busy, pinged, unanswered)
		}
		if ping, unanswered := p.tick(at(21), true, busy); ping || unanswered != 0 {
			t.Errorf("after a pong: ping %t, %v", ping, unanswered)
		}
	}
}
