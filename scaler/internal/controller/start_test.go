package controller_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func TestReplicaStartedWhileScalerWasDownGetsItsIdleTimeout(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		startedAgo, wantSleepAfter time.Duration
		crashes                    bool
	}{
		"started just before the scaler":  {startedAgo: 10 * time.Second, wantSleepAfter: 50 * time.Second},
		"started long ago":                {startedAgo: time.Hour},
		"the engine's clock is far ahead": {startedAgo: -time.Hour, wantSleepAfter: time.Minute},
		"restarts after a crash":          {startedAgo: 10 * time.Second, wantSleepAfter: 50 * time.Second, crashes: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, nil, func(fx *fixture) {
				setStart := func(at time.Time) {
					fx.orchestrator.EditWorkload("hello", func(w *orchestrator.Workload) { w.Replicas[0].StartedAt = at })
				}
				fx.orchestrator.AddFunction("hello", map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "60"})
				fx.scaleDirectly("hello", 1)
				synctest.Sleep(time.Second)
				setStart(time.Now().Add(-c.startedAgo))
				fx.queue.lastActiveAt["hello"] = time.Now().Add(-2 * time.Hour)
				fx.resetScaler()
				scalerStartedAt := time.Now()
				_ = fx.runAsLeader(1, func() {
					if c.crashes {
						synctest.Sleep(30 * time.Second)
						setStart(time.Now())
					}
					fx.waitUntil("asleep", 2*time.Minute, func() bool { return fx.requestedReplicas("hello") == 0 })
					if got := time.Since(scalerStartedAt); got < c.wantSleepAfter || got > c.wantSleepAfter+8*time.Second {
						t.Errorf("it sleeps after %v, want %v", got, c.wantSleepAfter)
					}
				})
			})
		})
	}
}

func TestWakeOutlastsSlowDependencies(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		readyAfter time.Duration
		intervene  func(*fixture)
		wantStart  bool
	}{
		"the dependency starts slowly": {5 * time.Minute, func(*fixture) {}, true},
		"its start times out":          {11 * time.Minute, func(*fixture) {}, false},
		"an operator puts it to sleep": {5 * time.Minute, func(fx *fixture) { fx.setOverride("front", 0, time.Minute) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, nil, func(fx *fixture) {
				setPhase := func(phase orchestrator.Phase) {
					fx.orchestrator.EditWorkload("db", func(w *orchestrator.Workload) { w.Replicas[0].Phase = phase })
				}
				fx.orchestrator.AddFunction("db", map[string]string{"SlimFaas/ReplicasMin": "1"})
				fx.orchestrator.AddFunction("front", map[string]string{
					"SlimFaas/DependsOn": "db", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10",
				})
				fx.scaleDirectly("db", 1)
				_ = fx.runAsLeader(1, func() {
					synctest.Sleep(10 * time.Second)
					setPhase(orchestrator.NotReady)
					synctest.Sleep(time.Second)
					fx.waker.WakeNow([]string{"front"})
					fx.scalerController.NotifyDemandChanged()
					synctest.Sleep(10 * time.Second)
					c.intervene(fx)
					synctest.Sleep(c.readyAfter)
					setPhase(orchestrator.Ready)
					synctest.Sleep(2 * time.Second)
					if hasStarted := fx.requestedReplicas("front") == 1; hasStarted != c.wantStart {
						t.Errorf("it has started: %t, want %t", hasStarted, c.wantStart)
					}
					fx.waitUntil("asleep again", time.Minute, func() bool { return fx.requestedReplicas("front") == 0 })
				})
			})
		})
	}
}
