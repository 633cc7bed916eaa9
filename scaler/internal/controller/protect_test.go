package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestProtectedWorkloadIsNeverDrained(t *testing.T) {
	t.Parallel()
	const protectionReason = "its volumes would be deleted"
	for name, annotations := range map[string]map[string]string{
		"idle": {"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "3"},
		"load": {
			"SlimFaas/Scale": `{"ReplicaMax":5,"Target":{"Concurrency":10},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":1}}}`,
		},
		"operator": nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(fx *fixture) {
				fx.orchestrator.AddFunction("db", annotations)
				fx.scaleDirectly("db", 2)
				fx.orchestrator.EditWorkload("db", func(f *orchestrator.Workload) { f.NoScaleDownReason = protectionReason })
				_ = fx.runAsLeader(1, func() {
					fx.sendFullReports()
					synctest.Sleep(time.Second)
					if record := fx.lastRecord("db"); record.GetIdle() {
						t.Errorf("announced as about to sleep: %v", record)
					}
					if name == "operator" {
						fx.setOverride("db", 0, time.Hour)
					}
					fx.requestRestart("db", protectionReason)
					fx.assertNever("drained", 30*time.Second, func() bool { return fx.recordSummary("db") != "2 READY READY" })
					e := fx.explain("db")
					if e.DecidedReplicas != 2 || !slices.Contains(e.Warnings, protectionReason) ||
						fx.lastRecord("db").GetNoScaleDownReason() != protectionReason {
						t.Errorf("explained as %+v", e)
					}
					fx.orchestrator.EditWorkload("db", func(f *orchestrator.Workload) { f.NoScaleDownReason = "" })
					fx.waitUntil("scaled down once allowed", 10*time.Minute, func() bool { return fx.requestedReplicas("db") < 2 })
				})
			})
		})
	}
}

func TestUnreachableReplicaIsExplainedUnlessAnotherEdgeFindsItBusy(t *testing.T) {
	t.Parallel()
	runWithFixture(t, []string{"edge-0"}, func(fx *fixture) {
		fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		_ = fx.runAsLeader(1, func() {
			fx.waitUntil("f is ready", 2*time.Second, func() bool { return fx.recordSummary("f") == "1 READY" })
			reportLoad := func(edge string, load *wire.FunctionLoad) {
				fx.loads.Apply(time.Now(), &wire.LoadReport{
					Edge:        edge,
					Incarnation: "1",
					Sequence:    1,
					Functions:   []*wire.FunctionLoad{load},
				})
				fx.scalerController.NotifyDemandChanged()
			}
			suggestsNetworkPolicy := func() bool {
				return strings.Contains(strings.Join(fx.lastRecord("f").GetObstacles(), "\n"), "network policy")
			}
			reportLoad("edge-1", &wire.FunctionLoad{Function: "f", Unreachable: []string{"f-0"}})
			fx.waitUntil("the hint appears", time.Second, suggestsNetworkPolicy)
			reportLoad("edge-2", &wire.FunctionLoad{Function: "f", Full: []string{"f-0"}})
			fx.waitUntil("the hint disappears", time.Second, func() bool { return !suggestsNetworkPolicy() })
		})
	})
}

func TestUnreachableFunctionIsNotSaidToWakeOnCalls(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(fx *fixture) {
		fx.orchestrator.AddFunction("db", nil)
		fx.orchestrator.EditWorkload("db", func(f *orchestrator.Workload) { f.UnreachableReason = "it is remote" })
		_ = fx.runAsLeader(1, func() {
			fx.sendFullReports()
			synctest.Sleep(time.Second)
			if e := fx.explain("db"); !strings.HasPrefix(e.WhatWouldChangeIt, "wakes with a function") {
				t.Errorf("explained as %+v", e)
			}
		})
	})
}
