package controller_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func (w *fixture) requestRestart(name, wantRefusal string) {
	w.t.Helper()
	if why, err := w.leader.Restart(w.t.Context(), name); err != nil || !strings.Contains(why, wantRefusal) || (why == "") != (wantRefusal == "") {
		w.t.Fatalf("restart %s: %q, %v", name, why, err)
	}
}

// replicaInstances returns "name instance" for each of a function's replicas.
func (w *fixture) replicaInstances(name string) (all []string) {
	for _, r := range w.orchestrator.Get(name).Replicas {
		all = append(all, r.Name+" "+r.Instance)
	}
	return all
}

func TestRestartDrainsSingleReplica(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", map[string]string{"SlimFaas/ReplicasMin": "1"})
		w.scaleDirectly("hello", 1)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(6 * time.Second)
			old := w.replicaInstances("hello")
			w.edges[0].addCalls("hello", "hello-0", 1)
			w.requestRestart("hello", "")
			w.waitUntil("draining", time.Second, func() bool { return w.recordSummary("hello") == "0 DRAINING" })
			w.edges[1].addPending("hello", 1)
			w.assertNever("stopped with a call in it", 10*time.Second, func() bool { return w.wanted("hello") != 1 })
			if e := w.explain("hello"); !e.Restarting || !strings.Contains(e.Reason, "restarts") {
				t.Errorf("explained as %+v", e)
			}
			w.edges[0].addCalls("hello", "hello-0", -1)
			w.waitUntil("new", time.Second, func() bool {
				current := w.replicaInstances("hello")
				return len(current) == 1 && current[0] != old[0] && w.recordSummary("hello") == "1 READY"
			})
			w.edges[1].addPending("hello", -1)
			if w.explain("hello").Restarting {
				t.Error("still restarting")
			}
			w.assertNever("restarted again", 5*time.Second, func() bool { return w.recordSummary("hello") != "1 READY" })
		})
	})
}

func TestRestartIsRolling(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("hello", nil)
		w.orchestrator.Add("asleep", nil)
		w.orchestrator.Add("broken", map[string]string{"SlimFaas/ReplicasMin": "x"})
		w.scaleDirectly("hello", 8)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(6 * time.Second)
			w.requestRestart("asleep", "")
			w.requestRestart("broken", "problems")
			old := w.replicaInstances("hello")
			w.requestRestart("hello", "")
			minReady := 8
			w.waitUntil("all are new", time.Minute, func() bool {
				minReady = min(minReady, strings.Count(w.recordSummary("hello"), "READY"))
				return !w.explain("hello").Restarting
			})
			current := w.replicaInstances("hello")
			if len(current) != 8 || slices.ContainsFunc(current, func(one string) bool { return slices.Contains(old, one) }) {
				t.Errorf("there are %q, there were %q", current, old)
			}
			if minReady < 6 {
				t.Errorf("only %d replicas were ready during the restart", minReady)
			}
			if w.wanted("asleep") != 0 {
				t.Error("a restart woke a function")
			}
		})
		if log := fmt.Sprint(w.orchestrator.Log()); strings.Contains(log, "hello 0") {
			t.Errorf("all were stopped at one time: %s", log)
		}
	})
}

func TestRestartCompletesWhenOrchestratorPicksVictims(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Choosy = true
		w.orchestrator.Add("hello", nil)
		w.scaleDirectly("hello", 4)
		_ = w.lead(1, func() {
			w.sendFullReports()
			w.sleep(6 * time.Second)
			old := w.replicaInstances("hello")
			w.requestRestart("hello", "")
			w.waitUntil("all are new", time.Minute, func() bool { return !w.explain("hello").Restarting })
			current := w.replicaInstances("hello")
			if len(current) != 4 || slices.ContainsFunc(current, func(one string) bool { return slices.Contains(old, one) }) {
				t.Errorf("there are %q, there were %q", current, old)
			}
		})
	})
}
