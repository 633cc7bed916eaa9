package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func TestStayAwakeReasonSuspendsOnlyTheIdleTimeout(t *testing.T) {
	t.Parallel()
	const reason = "its rollout is unfinished"
	for name, stop := range map[string]func(*fixture){
		"the reason ends": func(fx *fixture) {
			fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) { w.StayAwakeReason = "" })
			fx.expectRecordStays("f", "1 READY", 2*time.Second)
		},
		"sleep":        func(fx *fixture) { fx.setOverride("f", 0, time.Hour) },
		"pause":        func(fx *fixture) { fx.restartOrPause("pause", nil) },
		"restart":      func(fx *fixture) { fx.requestRestart("f", "") },
		"group switch": func(fx *fixture) { fx.call("other") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(fx *fixture) {
				annotations := map[string]string{
					"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "3", "SlimFaas/ExclusiveGroup": "gpu",
				}
				fx.orchestrator.AddFunction("f", annotations)
				fx.orchestrator.AddFunction("other", annotations)
				fx.scaleDirectly("f", 1)
				fx.orchestrator.EditWorkload("f", func(w *orchestrator.Workload) { w.StayAwakeReason = reason })
				_ = fx.runAsLeader(1, func() {
					fx.sendFullReports()
					synctest.Sleep(time.Second)
					fx.expectRecordStays("f", "1 READY", 20*time.Second)
					if got := fx.explain("f").Reason; got != reason || fx.lastRecord("f").GetIdle() {
						t.Errorf("explained as %q, with the record %v", got, fx.lastRecord("f"))
					}
					old := fx.replicaInstances("f")
					stop(fx)
					fx.waitUntil("the replica stops", time.Minute, func() bool {
						return !slices.Equal(fx.replicaInstances("f"), old)
					})
				})
			})
		})
	}
}

func TestLeaderWaitsForTheOldReplica(t *testing.T) {
	t.Parallel()
	for _, replicas := range []int{1, 2} { // through the waker, and by a scale request
		runWithFixture(t, twoEdges, func(fx *fixture) {
			fx.orchestrator.AddFunction("db", nil)
			fx.orchestrator.EditWorkload("db", func(w *orchestrator.Workload) {
				w.WaitsForOldReplicas = true
				w.Replicas = []orchestrator.Replica{{Name: "db-old", ExitDeadline: time.Now().Add(20 * time.Second)}}
			})
			_ = fx.runAsLeader(1, func() {
				fx.setOverride("db", replicas, time.Hour)
				fx.assertNever("started", 18*time.Second, fx.isRequested("db"))
				if got := fx.explain("db").Reason; !strings.Contains(got, "db-old must exit") {
					t.Errorf("explained as %q", got)
				}
				fx.waitForRequested("db", replicas, 4*time.Second)
			})
		})
	}
}
