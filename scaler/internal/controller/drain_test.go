package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func TestReplicaStopsOnlyAfterAllEdgesDrained(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		fx.scaleDirectly("hello", 3)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.edges[0].addCalls("hello", "hello-0", 3) // has the most calls, so it stays
			fx.edges[1].addCalls("hello", "hello-1", 2)
			fx.edges[1].addCalls("hello", "hello-2", 1)
			synctest.Sleep(6 * time.Second)
			fx.setOverride("hello", 1, time.Hour)
			fx.waitUntil("victims draining", time.Second, func() bool {
				return fx.recordSummary("hello") == "1 READY DRAINING DRAINING"
			})
			fx.assertNever("stopped with open calls", 20*time.Second, func() bool { return fx.requestedReplicas("hello") != 3 })
			if e := fx.explain("hello"); e.Replicas.Draining != 2 ||
				!strings.Contains(strings.Join(e.WaitingFor, " "), "open on hello-1") {
				t.Errorf("explain does not say what is awaited: %+v", e)
			}
			fx.edges[1].addCalls("hello", "hello-1", -2)
			fx.waitUntil("one stopped, although the other still has a call", 100*time.Millisecond, func() bool {
				return fx.requestedReplicas("hello") == 2
			})
			fx.assertNever("stopped with an open call", 10*time.Second, func() bool {
				return fx.requestedReplicas("hello") != 2
			})
			fx.edges[1].addCalls("hello", "hello-2", -1)
			fx.waitUntil("stopped", 100*time.Millisecond, func() bool { return fx.requestedReplicas("hello") == 1 })
			fx.waitUntil("published", time.Second, func() bool { return fx.recordSummary("hello") == "1 READY" })
		})
		if got := fx.orchestrator.RequestLog(); !slices.Equal(got[len(got)-2:],
			[]string{"scale hello 2 [hello-1]", "scale hello 1 [hello-2]"}) {
			t.Errorf("requests: %v", got)
		}
	})
}

func TestOperatorScaleDownEndsAtDrainTimeout(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", nil)
		fx.scaleDirectly("hello", 2)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			fx.edges[0].addCalls("hello", "hello-0", 2)
			fx.edges[0].addCalls("hello", "hello-1", 1)
			synctest.Sleep(6 * time.Second)
			fx.setOverride("hello", 1, time.Hour)
			elapsed := fx.waitUntil("stopped despite its open call", 400*time.Second, func() bool {
				return fx.requestedReplicas("hello") == 1
			})
			if elapsed < 299*time.Second || elapsed > 302*time.Second {
				t.Errorf("after %s, not after 300 s", elapsed)
			}
		})
	})
}

func TestCallCancelsDrain(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(time.Second)
			fx.sendFullReports()
			fx.edges[1].setMuted(true) // the edge stops routing but does not say so, so the drain waits
			fx.waitUntil("draining", 20*time.Second, func() bool { return fx.recordSummary("hello") == "0 DRAINING" })
			drainingSeq := fx.lastRecord("hello").GetVersion().GetSeq()
			fx.edges[0].addWaitingCalls("hello", 1)
			fx.waitUntil("ready again", 100*time.Millisecond, func() bool { return fx.recordSummary("hello") == "1 READY" })
			if fx.lastRecord("hello").GetVersion().GetSeq() <= drainingSeq {
				t.Error("Ready must have a higher version than Draining")
			}
			fx.edges[1].setMuted(false)
			fx.edges[0].addWaitingCalls("hello", -1)
			fx.waitUntil("asleep in the end", 20*time.Second, func() bool { return fx.requestedReplicas("hello") == 0 })
		})
	})
}

func TestWakeCancelsDrain(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		_ = fx.runAsLeader(1, func() {
			synctest.Sleep(time.Second)
			fx.sendFullReports()
			fx.edges[1].setMuted(true)
			fx.waitUntil("draining", 20*time.Second, func() bool { return fx.recordSummary("hello") == "0 DRAINING" })
			fx.waker.WakeAsBackup([]string{"hello", "unknown"})
			fx.scalerController.NotifyDemandChanged()
			fx.waitUntil("ready again", 100*time.Millisecond, func() bool { return fx.recordSummary("hello") == "1 READY" })
		})
	})
}

func TestVanishedEdgeBlocksScaleDownForAMinute(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("hello", idleTimeout10s)
		fx.scaleDirectly("hello", 1)
		fx.queue.lastActiveAt["hello"] = time.Now().Add(-time.Hour)
		fx.expireEdge("edge-1")
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			elapsed := fx.waitUntil("asleep", 2*time.Minute, func() bool { return fx.requestedReplicas("hello") == 0 })
			if elapsed < 58*time.Second || elapsed > 66*time.Second {
				t.Errorf("after %s, not after a minute", elapsed)
			}
		})
	})
}

// withOldClone runs test with the function shop, whose old clone shop-0 is ready, and whose new replica shop-1 is not.
func withOldClone(t *testing.T, test func(fx *fixture, setNewPhase func(orchestrator.Phase))) {
	t.Helper()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("shop", map[string]string{"SlimFaas/IdleTimeout": "2m"})
		fx.scaleDirectly("shop", 2)
		synctest.Sleep(10 * time.Second)
		setNewPhase := func(phase orchestrator.Phase) {
			fx.orchestrator.EditWorkload("shop", func(w *orchestrator.Workload) {
				w.DesiredReplicas = 1
				w.Replicas[0].IsOldClone = true
				w.Replicas[1].Phase = phase
			})
		}
		setNewPhase(orchestrator.Starting)
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			test(fx, setNewPhase)
		})
	})
}

func TestOldCloneDrainsOnlyWhileTheNewReleaseIsReady(t *testing.T) {
	t.Parallel()
	withOldClone(t, func(fx *fixture, setNewPhase func(orchestrator.Phase)) {
		isDraining := func() bool { return strings.Contains(fx.recordSummary("shop"), "DRAINING") }
		isStopped := func() bool { return len(fx.orchestrator.Get("shop").Replicas) == 1 }
		fx.edges[0].addCalls("shop", "shop-0", 1)
		fx.assertNever("drained before the new release is ready", 30*time.Second, isDraining)
		setNewPhase(orchestrator.Ready)
		fx.waitUntil("draining", time.Second, isDraining)
		setNewPhase(orchestrator.NotReady)
		fx.waitUntil("serving again", time.Second, func() bool { return !isDraining() })
		setNewPhase(orchestrator.Ready)
		fx.assertNever("stopped with an open call", time.Minute, isStopped)
		fx.edges[0].addCalls("shop", "shop-0", -1)
		fx.waitUntil("only the new replica left", time.Second, func() bool { return fx.recordSummary("shop") == "1 READY" })
		if got := fx.orchestrator.Get("shop").Replicas[0].Name; got != "shop-1" {
			t.Errorf("remaining replica = %s, want shop-1", got)
		}
	})
}

func TestOldCloneDelaysNoSleep(t *testing.T) {
	t.Parallel()
	withOldClone(t, func(fx *fixture, _ func(orchestrator.Phase)) {
		fx.waitUntil("asleep", 2*time.Minute+10*time.Second, func() bool {
			return fx.requestedReplicas("shop") == 0 && len(fx.orchestrator.Get("shop").Replicas) == 0
		})
	})
}
