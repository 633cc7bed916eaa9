package health

import (
	"testing"
	"time"
)

func TestClockSkewNamesTheNodes(t *testing.T) {
	t.Parallel()
	for want, skews := range map[string][2]time.Duration{
		"":                                     {},
		"The clock of queue node b is ahead.":  {time.Hour, 0},
		"The clock of queue node c is behind.": {0, -time.Minute},
		"The clocks of queue nodes b and c differ from the others.": {time.Hour, -time.Minute},
	} {
		nodes := []Node{{Name: "a"}, {Name: "b", ClockSkew: skews[0]}, {Name: "c", ClockSkew: skews[1]}}
		got := ""
		for _, issue := range Find(Input{QueueNodes: nodes}, time.Time{}) {
			got += issue.Text
		}
		if got != want {
			t.Errorf("skews %v: got %q, want %q", skews, got, want)
		}
	}
}
