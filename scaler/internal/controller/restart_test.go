package controller_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func (fx *fixture) requestRestart(name, wantRefusal string) {
	fx.t.Helper()
	if why, err := fx.leader.Restart(fx.t.Context(), name); err != nil || !strings.Contains(why, wantRefusal) ||
		(why == "") != (wantRefusal == "") {
		fx.t.Fatalf("restart %s: %q, %v", name, why, err)
	}
}

// replicaInstances returns "name instance" for each of a function's replicas.
func (fx *fixture) replicaInstances(name string) (all []string) {
	for _, r := range fx.orchestrator.Get(name).Replicas {
		all = append(all, r.Name+" "+r.Instance)
	}
	return all
}

func TestRestartDrainsSingleReplica(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.Add("hello", map[string]string{"SlimFaas/ReplicasMin": "1"})
		fx.scaleDirectly("hello", 1)
		_ = fx.lead(1, func() {
			fx.sendFullReports()
			fx.sleep(6 * time.Second)
			old := fx.replicaInstances("hello")
			fx.edges[0].addCalls("hello", "hello-0", 1)
			fx.requestRestart("hello", "")
			fx.waitUntil("draining", time.Second, func() bool { return fx.recordSummary("hello") == "0 DRAINING" })
			fx.edges[1].addPending("hello", 1)
			fx.assertNever("stopped with a call in it", 10*time.Second, func() bool { return fx.wanted("hello") != 1 })
			if e := fx.explain("hello"); !e.Restarting || !strings.Contains(e.Reason, "restarts") {
				t.Errorf("explained as %+v", e)
			}
			fx.edges[0].addCalls("hello", "hello-0", -1)
			fx.waitUntil("new", time.Second, func() bool {
				current := fx.replicaInstances("hello")
				return len(current) == 1 && current[0] != old[0] && fx.recordSummary("hello") == "1 READY"
			})
			fx.edges[1].addPending("hello", -1)
			if fx.explain("hello").Restarting {
				t.Error("still restarting")
			}
			fx.assertNever("restarted again", 5*time.Second, func() bool { return fx.recordSummary("hello") != "1 READY" })
		})
	})
}

func TestRestartIsRolling(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.Add("hello", nil)
		fx.orchestrator.Add("asleep", nil)
		fx.orchestrator.Add("broken", map[string]string{"SlimFaas/ReplicasMin": "x"})
		fx.scaleDirectly("hello", 8)
		_ = fx.lead(1, func() {
			fx.sendFullReports()
			fx.sleep(6 * time.Second)
			fx.requestRestart("asleep", "")
			fx.requestRestart("broken", "problems")
			old := fx.replicaInstances("hello")
			fx.requestRestart("hello", "")
			minReady := 8
			fx.waitUntil("all are new", time.Minute, func() bool {
				minReady = min(minReady, strings.Count(fx.recordSummary("hello"), "READY"))
				return !fx.explain("hello").Restarting
			})
			current := fx.replicaInstances("hello")
			if len(current) != 8 || slices.ContainsFunc(current, func(one string) bool { return slices.Contains(old, one) }) {
				t.Errorf("there are %q, there were %q", current, old)
			}
			if minReady < 6 {
				t.Errorf("only %d replicas were ready during the restart", minReady)
			}
			if fx.wanted("asleep") != 0 {
				t.Error("a restart woke a function")
			}
		})
		if log := fmt.Sprint(fx.orchestrator.Log()); strings.Contains(log, "hello 0") {
			t.Errorf("all were stopped at one time: %s", log)
		}
	})
}

func TestRestartCompletesWhenOrchestratorPicksVictims(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.IgnoreVictims = true
		fx.orchestrator.Add("hello", nil)
		fx.scaleDirectly("hello", 4)
		_ = fx.lead(1, func() {
			fx.sendFullReports()
			fx.sleep(6 * time.Second)
			old := fx.replicaInstances("hello")
			fx.requestRestart("hello", "")
			fx.waitUntil("all are new", time.Minute, func() bool { return !fx.explain("hello").Restarting })
			current := fx.replicaInstances("hello")
			if len(current) != 4 || slices.ContainsFunc(current, func(one string) bool { return slices.Contains(old, one) }) {
				t.Errorf("there are %q, there were %q", current, old)
			}
		})
	})
}
