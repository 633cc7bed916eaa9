package controller_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func (fx *fixture) requestRestart(name, wantRefusal string) {
	fx.t.Helper()
	if refusal, err := fx.scalerController.Restart(fx.t.Context(), name); err != nil ||
		!strings.Contains(refusal, wantRefusal) ||
		(refusal == "") != (wantRefusal == "") {
		fx.t.Fatalf("restart %s: %q, %v", name, refusal, err)
	}
}

// replicaInstances returns "name instance" for each of a function's replicas.
func (fx *fixture) replicaInstances(name string) (instances []string) {
	for _, r := range fx.orchestrator.Get(name).Replicas {
		instances = append(instances, r.Name+" "+r.Instance)
	}
	return instances
}

func TestRestartDrainsSingleReplica(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", map[string]string{"SlimFaas/ReplicasMin": "1"})
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(6 * time.Second)
			oldInstances := fx.replicaInstances("hello")
			fx.edges[0].addCalls("hello", "hello-0", 1)
			fx.requestRestart("hello", "")
			fx.waitUntil("draining", time.Second, func() bool { return fx.recordSummary("hello") == "0 DRAINING" })
			fx.edges[1].addWaitingCalls("hello", 1)
			fx.assertNever("stopped with an open call", 10*time.Second, func() bool {
				return fx.requestedReplicas("hello") != 1
			})
			if e := fx.explain("hello"); !e.Restarting || !strings.Contains(e.Reason, "restarting") {
				t.Errorf("explained as %+v", e)
			}
			fx.edges[0].addCalls("hello", "hello-0", -1)
			fx.waitUntil("replica replaced", time.Second, func() bool {
				current := fx.replicaInstances("hello")
				return len(current) == 1 && current[0] != oldInstances[0] && fx.recordSummary("hello") == "1 READY"
			})
			fx.edges[1].addWaitingCalls("hello", -1)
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
		fx.orchestrator.AddFunction("hello", nil)
		fx.orchestrator.AddFunction("asleep", nil)
		fx.orchestrator.AddFunction("broken", map[string]string{"SlimFaas/ReplicasMin": "x"})
		fx.scaleDirectly("hello", 8)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(6 * time.Second)
			fx.requestRestart("asleep", "")
			fx.requestRestart("broken", "invalid annotations")
			oldInstances := fx.replicaInstances("hello")
			fx.requestRestart("hello", "")
			minReady := 8
			fx.waitUntil("all replicas replaced", time.Minute, func() bool {
				minReady = min(minReady, strings.Count(fx.recordSummary("hello"), "READY"))
				return !fx.explain("hello").Restarting
			})
			current := fx.replicaInstances("hello")
			if len(current) != 8 || slices.ContainsFunc(current, func(instance string) bool {
				return slices.Contains(oldInstances, instance)
			}) {
				t.Errorf("there are %q, there were %q", current, oldInstances)
			}
			if minReady < 6 {
				t.Errorf("only %d replicas were ready during the restart", minReady)
			}
			if fx.requestedReplicas("asleep") != 0 {
				t.Error("a restart woke a function")
			}
		})
		if log := fmt.Sprint(fx.orchestrator.RequestLog()); strings.Contains(log, "hello 0") {
			t.Errorf("all were stopped at one time: %s", log)
		}
	})
}

func TestRestartCompletesWhenOrchestratorPicksVictims(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.IgnoreVictims = true
		fx.orchestrator.AddFunction("hello", nil)
		fx.scaleDirectly("hello", 4)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(6 * time.Second)
			oldInstances := fx.replicaInstances("hello")
			fx.requestRestart("hello", "")
			fx.waitUntil("all replicas replaced", time.Minute, func() bool { return !fx.explain("hello").Restarting })
			current := fx.replicaInstances("hello")
			if len(current) != 4 || slices.ContainsFunc(current, func(instance string) bool {
				return slices.Contains(oldInstances, instance)
			}) {
				t.Errorf("there are %q, there were %q", current, oldInstances)
			}
		})
	})
}

func TestRestartOutlastsACancelledSleep(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", map[string]string{"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10"})
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(9 * time.Second)
			old := fx.replicaInstances("hello")
			setMuted := func(muted bool) {
				fx.edges[0].mu.Lock()
				defer fx.edges[0].mu.Unlock()
				fx.edges[0].muted = muted
			}
			setMuted(true) // keeps the drain waiting while the idle timeout passes
			fx.requestRestart("hello", "")
			synctest.Sleep(3 * time.Second)
			if e := fx.explain("hello"); !e.Restarting || strings.Contains(e.Reason, "restarting") {
				t.Errorf("want a restart that waits for the sleep, got %+v", e)
			}
			fx.edges[1].addWaitingCalls("hello", 1)
			synctest.Sleep(time.Second)
			setMuted(false)
			fx.sendFullReports()
			fx.waitUntil("replica replaced", time.Minute, func() bool {
				return fx.recordSummary("hello") == "1 READY" && !slices.Equal(fx.replicaInstances("hello"), old)
			})
		})
	})
}
