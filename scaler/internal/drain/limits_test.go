package drain_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
)

func TestLimitsFor(t *testing.T) {
	t.Parallel()
	var (
		none     = drain.Limit{}
		idle     = drain.Limit{Timeout: 30 * time.Second, Setting: "SCALER_IDLE_DRAIN_TIMEOUT"}
		manual   = drain.Limit{Timeout: 300 * time.Second, Setting: "SCALER_DRAIN_TIMEOUT"}
		short    = drain.Limit{Timeout: time.Second, Setting: "SCALER_DRAIN_TIMEOUT"}
		operator = drain.Limit{Timeout: time.Hour, Setting: "--timeout"}
		force    = drain.Limit{Setting: "--force"}
		watch    = drain.Limit{Timeout: 2 * time.Second, Setting: "watch: false"}
		removal  = drain.Limit{Timeout: 8 * time.Second, Setting: "slimfaas pause"}

		defaults     = drain.Timeouts{Idle: idle.Timeout, Manual: manual.Timeout}
		explicitIdle = drain.Timeouts{Idle: idle.Timeout, IdleIsExplicit: true, Manual: manual.Timeout}
		noIdle       = drain.Timeouts{IdleIsExplicit: true, Manual: manual.Timeout}
		noManual     = drain.Timeouts{Idle: idle.Timeout}
		shortManual  = drain.Timeouts{Idle: idle.Timeout, Manual: short.Timeout, ManualIsExplicit: true}
		withTimeout  = drain.Timeouts{Idle: idle.Timeout, Manual: manual.Timeout, Operator: &operator.Timeout}
		withForce    = drain.Timeouts{Idle: idle.Timeout, Manual: manual.Timeout, Operator: &force.Timeout}
	)
	for i, c := range []struct {
		reason                          drain.Reason
		timeouts                        drain.Timeouts
		requests, connections, upgraded drain.Limit
		closesSilent                    bool
	}{
		{drain.Sleep, defaults, manual, idle, none, false},
		{drain.GroupSwitch, defaults, manual, idle, none, true},
		{drain.Restart, defaults, manual, idle, none, true},
		{drain.RollingRestart, defaults, manual, manual, none, true},
		{drain.Pause, defaults, manual, manual, none, true},
		{drain.Override, defaults, manual, manual, none, false},
		{drain.Autoscale, defaults, none, none, manual, false},
		{drain.Watch, defaults, watch, drain.Limit{Setting: watch.Setting}, none, false},
		{drain.Removal, defaults, removal, drain.Limit{Setting: removal.Setting}, none, false},

		{drain.Sleep, explicitIdle, idle, idle, none, false},
		{drain.GroupSwitch, explicitIdle, idle, idle, none, true},
		{drain.Restart, explicitIdle, idle, idle, none, true},
		{drain.Pause, explicitIdle, manual, manual, none, true},
		{drain.Restart, noIdle, none, none, none, true},
		{drain.Restart, noManual, none, idle, none, true},
		{drain.Pause, noManual, none, none, none, true},
		{drain.Autoscale, noManual, none, none, none, false},
		{drain.GroupSwitch, shortManual, idle, idle, none, true},
		{drain.Pause, shortManual, short, short, none, true},

		{drain.Restart, withTimeout, operator, operator, none, true},
		{drain.RollingRestart, withTimeout, operator, operator, none, true},
		{drain.Pause, withForce, force, force, none, true},
		{drain.Sleep, withForce, manual, idle, none, false},
		{drain.GroupSwitch, withForce, manual, idle, none, true},
		{drain.Override, withForce, manual, manual, none, false},
		{drain.Autoscale, withForce, none, none, manual, false},
	} {
		want := drain.Limits{
			Requests:     c.requests,
			Connections:  c.connections,
			Upgraded:     c.upgraded,
			ClosesSilent: c.closesSilent,
		}
		want.AdmitsNested = c.reason == drain.Restart || c.reason == drain.Pause || c.reason == drain.GroupSwitch ||
			c.reason == drain.Watch || c.reason == drain.Removal
		want.Serves = c.reason == drain.Restart || c.reason == drain.GroupSwitch
		want.ServesLate = c.reason == drain.GroupSwitch
		want.EndsEventsEarly = c.reason == drain.Restart || c.reason == drain.RollingRestart
		want.ClosesRelays = want.EndsEventsEarly && c.timeouts.Operator == nil
		if c.requests == manual {
			want.Admitted = manual.Timeout
		}
		if got := drain.LimitsFor(c.reason, c.timeouts); got != want {
			t.Errorf("row %d: LimitsFor(%s) = %+v, want %+v", i, c.reason, got, want)
		}
	}
}
