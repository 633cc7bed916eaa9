package controller_test

import (
	"bytes"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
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

func TestEachWakeAndSleepIsLoggedOnceWithItsCause(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		var log bytes.Buffer
		fx.logHandler = slog.NewTextHandler(&log, nil)
		fx.resetScaler()
		fx.orchestrator.AddFunction("db", map[string]string{"SlimFaas/IdleTimeout": "20s"})
		fx.orchestrator.AddFunction("app", map[string]string{"SlimFaas/IdleTimeout": "20s", "SlimFaas/DependsOn": "db"})
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(10 * time.Second)
			fx.call("app")
			if _, err := fx.scalerController.Restart(fx.t.Context(), "app"); err != nil {
				fx.t.Fatal(err)
			}
			fx.waitUntil("both sleep", 2*time.Minute, func() bool { return fx.requestedReplicas("db") == 0 })
			for name, want := range map[string]function.ActivityKind{
				"app": function.ActivityRequest, "db": function.ActivityDependent,
			} {
				e, _, err := fx.scalerController.Explain(fx.t.Context(), name)
				if err != nil || e.LastWake == nil || e.LastWake.Kind != want || e.LastWake.AgoMs < 20_000 {
					t.Errorf("last wake of %s = %+v, %v, want the kind %s and an age of 20 s or more", name, e.LastWake, err, want)
				}
			}
		})
		got := regexp.MustCompile(`msg=(waking|"going to sleep").*`).FindAllString(log.String(), -1)
		want := []string{
			"msg=waking fn=app cause=Request",
			"msg=waking fn=db cause=Dependent",
			`msg="going to sleep" fn=app cause=IdleTimeout`,
			`msg="going to sleep" fn=db cause=IdleTimeout`,
		}
		if !slices.Equal(got, want) {
			t.Errorf("log = %q, want %q", got, want)
		}
	})
}
