package controller_test

import (
	"testing"
	"time"
)

func TestSleepAfterAnotherCommandStartsNothing(t *testing.T) {
	t.Parallel()
	for name, command := range map[string]func(w *world){
		"restart": func(w *world) {
			w.up("hello", 1)
			old := w.lives("hello")
			w.restart("hello", "")
			w.until("replaced", 2*time.Second, func() bool {
				now := w.lives("hello")
				return len(now) == 1 && now[0] != old[0]
			})
		},
		"scale": func(w *world) { w.operator("hello", 1, time.Minute) },
		"wake":  func(w *world) { w.waker.WakeNow([]string{"hello"}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(t, twoEdges, func(w *world) {
				w.orchestrator.Add("hello", nil)
				_ = w.lead(1, func() {
					w.report()
					w.sleep(6 * time.Second)
					command(w)
					w.until("ready", 2*time.Second, func() bool { return w.state("hello") == "1 READY" })
					raises := w.waker.RequestCount()
					w.operator("hello", 0, 10*time.Second)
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
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("store", nil)
		w.orchestrator.Add("shop", map[string]string{"SlimFaas/DependsOn": "store"})
		_ = w.lead(1, func() {
			w.report()
			w.sleep(6 * time.Second)
			w.waker.WakeNow([]string{"shop"})
			w.until("ready", 2*time.Second, func() bool { return w.state("shop") == "1 READY" })
			w.operator("shop", 0, 10*time.Second)
			w.operator("store", 0, 10*time.Second)
			w.until("asleep", 5*time.Second, func() bool { return w.wanted("shop")+w.wanted("store") == 0 })
			w.never("woken by earlier activity", 30*time.Second, func() bool { return w.wanted("store") != 0 })
			w.waker.WakeNow([]string{"shop"})
			w.until("ready again", 2*time.Second, func() bool { return w.state("shop") == "1 READY" })
		})
	})
}
