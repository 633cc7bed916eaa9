package drain_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
)

func TestLimitsFor(t *testing.T) {
	t.Parallel()
	const (
		idle    = 30 * time.Second
		manual  = 300 * time.Second
		noLimit = 0
	)
	for _, c := range []struct {
		name            string
		reason          drain.Reason
		calls, upgraded time.Duration
	}{
		{"sleep", drain.Sleep, idle, idle},
		{"group switch", drain.GroupSwitch, idle, idle},
		{"restart", drain.Restart, idle, idle},
		{"rolling restart", drain.RollingRestart, manual, manual},
		{"pause", drain.Pause, manual, manual},
		{"override", drain.Override, manual, manual},
		{"autoscaling", drain.Autoscale, noLimit, manual},
	} {
		want := drain.Limits{Calls: c.calls, Upgraded: c.upgraded}
		if got := drain.LimitsFor(c.reason, drain.Timeouts{Idle: idle, Manual: manual}); got != want {
			t.Errorf("%s: %+v, want %+v", c.name, got, want)
		}
		if got := drain.LimitsFor(c.reason, drain.Timeouts{}); got != (drain.Limits{}) {
			t.Errorf("%s without timeouts: %+v", c.name, got)
		}
	}
}
