package controller_test

import (
	"strings"
	"testing"
	"time"
)

func TestRunningJobKeepsHolder(t *testing.T) {
	for _, dependency := range []string{"a", "ui"} {
		t.Run(dependency, func(t *testing.T) {
			runWithDependent(t, "", func(fx *fixture, _ *scriptedChecker) {
				holdsBackJobs := func() bool { return fx.scalerController.HoldsBackJobs(dependency) }
				fx.scalerController.SetJobDependencies(map[string]string{dependency: "report"})
				fx.assertNever("runs are held back although nobody waits", time.Minute, holdsBackJobs)
				fx.edges[0].addWaitingCalls("b", 1)
				fx.assertNever("a or ui is disturbed", 10*time.Minute, func() bool {
					return !fx.isReady("a")() || fx.holdsCalls("ui")()
				})
				if reason := fx.explain("a").Reason; !strings.Contains(reason, "job/report") {
					t.Errorf("reason: %s", reason)
				}
				// The job's next run waits, or a backlog of runs would keep the group for ever.
				fx.scalerController.SetJobDependencies(map[string]string{dependency: ""})
				fx.waitUntil("b is ready", 6*time.Second, func() bool {
					if fx.isReady("a")() && !holdsBackJobs() {
						t.Fatal("a run may begin although the turn is over")
					}
					return fx.isReady("b")()
				})
			})
		})
	}
}

func TestTurnLastsUntilWaitingRunCanBegin(t *testing.T) {
	runWithGroup(t, map[string]string{"SlimFaas/ExclusiveMinStay": "1s"}, func(fx *fixture) {
		fx.scalerController.SetJobDependencies(map[string]string{"a": ""})
		fx.call("a")
		fx.edges[0].addWaitingCalls("b", 1)
		fx.assertNever("runs are held back", 2*time.Second, func() bool { return fx.scalerController.HoldsBackJobs("a") })
		fx.waitUntil("b is ready", 3*time.Second, fx.isReady("b"))
	})
}
