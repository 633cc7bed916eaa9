package components

import (
	"testing"
	"time"
)

func TestEdgeIsNotKilledDuringItsDrain(t *testing.T) {
	for _, c := range []struct {
		drain, delay string
		want         time.Duration
	}{
		{"", "", 10 * time.Second},
		{"soon", "", 10 * time.Second},
		{"1s", "", 10 * time.Second},
		{"30s", "", 61 * time.Second},
		{"", "5s", 15 * time.Second},
		{"30", "5", 66 * time.Second},
	} {
		plan := launchPlan{environ: map[string]string{"EDGE_DRAIN": c.drain, "EDGE_DRAIN_DELAY": c.delay}}
		if got := plan.edgeGracePeriod(); got != c.want {
			t.Errorf("grace period with %v = %v, want %v", plan.environ, got, c.want)
		}
	}
}
