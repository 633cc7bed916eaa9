package controller_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestPromptWakesInARowArePublished(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "5m"})
		wakeAfterSleep := func(asleepFor time.Duration, want uint32) {
			t.Helper()
			fx.waitUntil("f sleeps", 6*time.Minute, func() bool { return fx.requestedReplicas("f") == 0 })
			synctest.Sleep(asleepFor)
			fx.call("f")
			if got := fx.lastRecord("f").GetWakeLoop(); got != want {
				t.Fatalf("the record counts %d wakes, want %d", got, want)
			}
		}
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(10 * time.Second)
			fx.call("f")
			for range 4 {
				if _, err := fx.scalerController.Restart(fx.t.Context(), "f"); err != nil {
					t.Fatal(err)
				}
				synctest.Sleep(10 * time.Second)
			}
			for _, want := range []uint32{0, 0, 3, 4} {
				wakeAfterSleep(3*time.Second, want)
			}
			wakeAfterSleep(10*time.Second, 0)
			for _, want := range []uint32{0, 0, 3} {
				wakeAfterSleep(0, want)
			}
			fx.edges[0].addCalls("f", "f-0", 1)
			fx.waitUntil("the loop is over, because f stays awake", 12*time.Minute, func() bool {
				return fx.lastRecord("f").GetWakeLoop() == 0
			})
		})
	})
}
