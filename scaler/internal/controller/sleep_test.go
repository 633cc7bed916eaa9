package controller_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// An override of zero replicas (slimfaas sleep) directly follows a restart, scale or wake command. Nothing
// left over from that command may start the function again.
func TestSleepAfterAnotherCommandStartsNothing(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]func(fx *fixture){
		"restart": func(fx *fixture) {
			fx.scaleDirectly("hello", 1)
			oldInstances := fx.replicaInstances("hello")
			fx.requestRestart("hello", "")
			fx.waitUntil("replaced", 2*time.Second, func() bool {
				current := fx.replicaInstances("hello")
				return len(current) == 1 && current[0] != oldInstances[0]
			})
		},
		"scale": func(fx *fixture) { fx.setOverride("hello", 1, time.Minute) },
		"wake":  func(fx *fixture) { fx.waker.WakeNow([]string{"hello"}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(fx *fixture) {
				fx.orchestrator.AddFunction("hello", nil)
				_ = fx.runAsLeader(1, func() {
					fx.sendFullReports()
					synctest.Sleep(6 * time.Second)
					command(fx)
					fx.waitUntil("ready", 2*time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
					wakesBefore := fx.waker.RequestCount()
					fx.setOverride("hello", 0, 10*time.Second)
					synctest.Sleep(30 * time.Second)
					if n := fx.waker.RequestCount() - wakesBefore; n != 0 || fx.requestedReplicas("hello") != 0 {
						t.Errorf("%d starts after sleep, %d replicas", n, fx.requestedReplicas("hello"))
					}
				})
			})
		})
	}
}

func TestDependencyStaysAsleepUntilNewActivity(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("store", nil)
		fx.orchestrator.AddFunction("shop", map[string]string{"SlimFaas/DependsOn": "store"})
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(6 * time.Second)
			fx.waker.WakeNow([]string{"shop"})
			fx.waitUntil("ready", 2*time.Second, func() bool { return fx.recordSummary("shop") == "1 READY" })
			fx.setOverride("shop", 0, 10*time.Second)
			fx.setOverride("store", 0, 10*time.Second)
			fx.waitUntil("asleep", 5*time.Second, func() bool {
				return fx.requestedReplicas("shop")+fx.requestedReplicas("store") == 0
			})
			fx.assertNever("woken by earlier activity", 30*time.Second, func() bool {
				return fx.requestedReplicas("store") != 0
			})
			fx.waker.WakeNow([]string{"shop"})
			fx.waitUntil("ready again", 2*time.Second, func() bool { return fx.recordSummary("shop") == "1 READY" })
		})
	})
}

// putToSleep does what `slimfaas sleep f` does.
func (fx *fixture) putToSleep() {
	fx.setOverride("f", 0, 10*time.Second)
	fx.applyOverrideOp(override.SleepOp("f", 10*time.Second))
}

// runWithIdleTimeout runs body while the function f is awake, and has an idle timeout of a minute.
func runWithIdleTimeout(t *testing.T, body func(fx *fixture, isAsleep func() bool)) {
	t.Helper()
	runWithChecker(t, func(fx *fixture) {
		fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "60"})
		fx.orchestrator.AddFunction("ui", map[string]string{
			"SlimFaas/DependsOn": "f", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "1",
		})
		fx.scaleDirectly("f", 1)
	}, func(fx *fixture, _ *scriptedChecker) {
		synctest.Sleep(6 * time.Second)
		body(fx, func() bool { return fx.requestedReplicas("f") == 0 })
	})
}

func TestSleepLastsUntilTheNextCallOrWake(t *testing.T) {
	for name, wake := range map[string]func(fx *fixture){
		"wake":      func(fx *fixture) { fx.waker.WakeNow([]string{"f"}) },
		"dependent": func(fx *fixture) { fx.waker.WakeNow([]string{"ui"}) },
		"async call": func(fx *fixture) {
			fx.reportAsyncCalls(&wire.FunctionDemand{Function: "f", Queued: 1})
			synctest.Sleep(time.Second)
			fx.reportAsyncCalls(&wire.FunctionDemand{Function: "f"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithIdleTimeout(t, func(fx *fixture, isAsleep func() bool) {
				fx.putToSleep()
				fx.waitUntil("asleep", time.Second, isAsleep)
				wake(fx)
				fx.waitUntil("ready", time.Second, fx.isReady("f"))
				fx.assertNever("asleep before its idle timeout", 58*time.Second, isAsleep)
				fx.waitUntil("asleep", 10*time.Second, isAsleep)
			})
		})
	}
}

func TestWorkFromBeforeOnlyDelaysASleep(t *testing.T) {
	runWithIdleTimeout(t, func(fx *fixture, isAsleep func() bool) {
		for range 2 { // the wake of the second round ends the first sleep, but not the second
			fx.waker.WakeNow([]string{"f"})
			fx.waitUntil("ready", time.Second, fx.isReady("f"))
			fx.edges[0].addCalls("f", "f-0", 1)
			synctest.Sleep(100 * time.Millisecond)
			fx.putToSleep()
			fx.assertNever("asleep during the call", 4*time.Second, isAsleep)
			fx.edges[0].addCalls("f", "f-0", -1)
			fx.waitUntil("asleep", time.Second, isAsleep)
		}
	})
}

func TestScaleToZeroOutlastsAWake(t *testing.T) {
	runWithIdleTimeout(t, func(fx *fixture, isAsleep func() bool) {
		fx.setOverride("f", 0, time.Minute)
		fx.waitUntil("asleep", time.Second, isAsleep)
		fx.waker.WakeNow([]string{"f"})
		fx.waitUntil("ready", time.Second, fx.isReady("f"))
		fx.waitUntil("asleep again", 4*time.Second, isAsleep)
	})
}

func TestClientKeepsFunctionAwakeUntilItIsCalled(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("db", map[string]string{"SlimFaas/IdleTimeout": "10s"})
		fx.scaleDirectly("db", 1)
		fx.orchestrator.EditWorkload("db", func(w *orchestrator.Workload) {
			w.NeededByClient = "worker depends on it"
			w.Replicas[0].StartedAt = time.Now()
		})
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			isAsleep := func() bool { return fx.requestedReplicas("db") == 0 }
			fx.assertNever("slept under its client", time.Minute, isAsleep)
			fx.edges[0].addCalls("db", "db-0", 0) // activity without a call, as after a wake
			fx.assertNever("slept after a wake", time.Minute, isAsleep)
			fx.edges[0].begunCalls.Add(1)
			fx.edges[0].addCalls("db", "db-0", 1)
			fx.edges[0].addCalls("db", "db-0", -1)
			fx.waitUntil("asleep after a call", time.Minute, isAsleep)
		})
	})
}
