package controller_test

import (
	"testing"
	"time"
)

func TestScheduleChangesTheIdleMinimumWithoutCalls(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		// Virtual time starts at midnight.
		fx.orchestrator.AddFunction("f", map[string]string{
			"SlimFaas/IdleTimeout":       "3",
			"SlimFaas/MinActiveReplicas": "3",
			"SlimFaas/Schedule": `{"TimeZoneID": "UTC", "Default": {"ScaleDownTimeout": [
				{"Time": "00:01", "MinIdleReplicas": 2}, {"Time": "00:02"}]}}`,
		})
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			hasReplicas := func(want int) func() bool { return func() bool { return fx.requestedReplicas("f") == want } }
			isAwake := func() bool { return fx.requestedReplicas("f") > 0 }
			fx.assertNever("it starts before its rule", 55*time.Second, isAwake)
			fx.waitUntil("it has 2 replicas", 10*time.Second, hasReplicas(2))
			fx.assertNever("it leaves the rule's minimum", 50*time.Second, func() bool { return !hasReplicas(2)() })
			fx.waitUntil("it sleeps", 20*time.Second, hasReplicas(0))
		})
	})
}
