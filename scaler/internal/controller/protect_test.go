package controller_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestProtectedWorkloadIsNeverDrained(t *testing.T) {
	t.Parallel()
	const why = "its volumes would be deleted"
	for name, annotations := range map[string]map[string]string{
		"idle":     {"SlimFaas/TimeoutSecondBeforeSetReplicasMin": "3"},
		"load":     {"SlimFaas/Scale": `{"ReplicaMax":5,"Target":{"Concurrency":10},"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":1}}}`},
		"operator": nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFixture(t, twoEdges, func(w *fixture) {
				w.orchestrator.Add("db", annotations)
				w.scaleDirectly("db", 2)
				w.orchestrator.Edit("db", func(f *orchestrator.Workload) { f.NoScaleDown = why })
				_ = w.lead(1, func() {
					w.sendFullReports()
					w.sleep(time.Second)
					if name == "operator" {
						w.setOverride("db", 0, time.Hour)
					}
					w.requestRestart("db", why)
					w.assertNever("drained", 30*time.Second, func() bool { return w.recordSummary("db") != "2 READY READY" })
					e := w.explain("db")
					if e.Decision != 2 || !slices.Contains(e.Warnings, why) || w.lastRecord("db").GetNoScaleDown() != why {
						t.Errorf("explained as %+v", e)
					}
					w.orchestrator.Edit("db", func(f *orchestrator.Workload) { f.NoScaleDown = "" })
					w.waitUntil("scaled down once allowed", 10*time.Minute, func() bool { return w.wanted("db") < 2 })
				})
			})
		})
	}
}

func TestUnreachableReplicaIsExplainedUnlessAnotherEdgeFindsItBusy(t *testing.T) {
	t.Parallel()
	runWithFixture(t, []string{"edge-0"}, func(w *fixture) {
		w.orchestrator.Add("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		_ = w.lead(1, func() {
			w.waitUntil("f is ready", 2*time.Second, func() bool { return w.recordSummary("f") == "1 READY" })
			report := func(edge string, load *wire.FunctionLoad) {
				w.loads.Apply(time.Now(), &wire.LoadReport{Edge: edge, Incarnation: "1", Sequence: 1, Functions: []*wire.FunctionLoad{load}})
				w.leader.Changed()
			}
			hinted := func() bool {
				return strings.Contains(strings.Join(w.lastRecord("f").GetObstacles(), "\n"), "network policy")
			}
			report("edge-1", &wire.FunctionLoad{Function: "f", Unreachable: []string{"f-0"}})
			w.waitUntil("the hint appears", time.Second, hinted)
			report("edge-2", &wire.FunctionLoad{Function: "f", Full: []string{"f-0"}})
			w.waitUntil("the hint disappears", time.Second, func() bool { return !hinted() })
		})
	})
}
