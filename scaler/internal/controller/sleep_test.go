package controller_test

import (
	"testing"
	"time"
)

func TestSleepAfterAnotherCommandStartsNothing(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]func(w *fixture){
		"restart": func(w *fixture) {
			w.scaleDirectly("hello", 1)
			old := w.replicaInstances("hello")
			w.requestRestart("hello", "")
			w.waitUntil("replaced", 2*time.Second, func() bool {
				now := w.replicaInstances("hello")
				return len(now) == 1 && now[0] != old[0]
			})
		},
		"scale": func(w *fixture) { w.setOverride("hello", 1, time.Minute) },
		"wake":  func(w *fixture) { w.waker.WakeNow([]string{"hello"}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(w *fixture) {
				w.orchestrator.Add("hello", nil)
				_ = w.lead(1, func() {
					w.sendFullReports()
					w.sleep(6 * time.Second)
					command(w)
					w.waitUntil("ready", 2*time.Second, func() bool { return w.recordSummary("hello") == "1 READY" })
					raises := w.waker.RequestCount()
					w.setOverride("hello", 0, 10*time.Second)
					w.sleep(30 * time.Second)
					if n := w.waker.RequestCount() - raises; n != 0 || w.wanted("hello") != 0 {
						t.Errorf("%d starts after sleep, %d replicas", n, w.wanted("hello"))
					}
				})
			})
		})
	}
}

func TestDependencyStaysAsleepUntilNewActivity(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("store", nil)
		w.orchestrator.Add("shop", map[string]string{"SlimFaas/DependsOn": "store"})
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(6 * time.Second)
			w.waker.WakeNow([]string{"shop"})
			w.waitUntil("ready", 2*time.Second, func() bool { return w.recordSummary("shop") == "1 READY" })
			w.setOverride("shop", 0, 10*time.Second)
			w.setOverride("store", 0, 10*time.Second)
			w.waitUntil("asleep", 5*time.Second, func() bool { return w.wanted("shop")+w.wanted("store") == 0 })
			w.assertNever("woken by earlier activity", 30*time.Second, func() bool { return w.wanted("store") != 0 })
			w.waker.WakeNow([]string{"shop"})
			w.waitUntil("ready again", 2*time.Second, func() bool { return w.recordSummary("shop") == "1 READY" })
		})
	})
}
