package controller_test

import (
	"testing"
	"time"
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
					fx.sleep(6 * time.Second)
					command(fx)
					fx.waitUntil("ready", 2*time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
					wakesBefore := fx.waker.RequestCount()
					fx.setOverride("hello", 0, 10*time.Second)
					fx.sleep(30 * time.Second)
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
			fx.sleep(6 * time.Second)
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
