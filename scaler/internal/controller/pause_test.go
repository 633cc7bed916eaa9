package controller_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// applyOverrideOp stores the override of a SetScale operation in the fake queue.
func (w *fixture) applyOverrideOp(op *wire.Op) {
	set := op.GetSetScale()
	w.setOverride(set.GetFunction(), int(set.GetReplicas()), time.Duration(set.GetForMs())*time.Millisecond)
}

func TestPausedFunctionIsStoppedAgainWhenSomethingStartsIt(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("db", map[string]string{"SlimFaas/ReplicasMin": "2"})
		_ = w.lead(1, func() {
			w.waitUntil("ready", time.Minute, func() bool { return w.recordSummary("db") == "2 READY READY" })
			w.applyOverrideOp(hold.PauseOp("db"))
			w.waitUntil("stopped", time.Minute, func() bool { return w.explain("db").Pause.Stopped })
			w.sleep(time.Second)
			if _, err := w.orchestrator.Wake(w.t.Context(), "db", "", 1); err != nil {
				t.Error(err)
			}
			w.waitUntil("stopped again", time.Minute, func() bool { return w.wanted("db") == 0 })
			if e := w.explain("db"); len(e.Warnings) != 1 || !strings.Contains(e.Warnings[0], "during the pause") {
				t.Errorf("warnings: %q", e.Warnings)
			}
			w.assertNever("started", time.Minute, func() bool { return w.wanted("db") > 0 })
		})
	})
}

func TestPauseIsRefusedIfItCannotBeEnforced(t *testing.T) {
	t.Parallel()
	for want, prepare := range map[string]func(*fixture){
		"": func(w *fixture) {
			w.orchestrator.SetComponent("slimfaas-scaler-b", true)
			w.peerDigests = []*wire.TableDigest{{Sender: "edge-0", SupportsPause: true}, {Leader: "slimfaas-scaler-b", SupportsPause: true}}
		},
		"edge-1 is of an earlier release":   func(w *fixture) { w.peerDigests = []*wire.TableDigest{{Sender: "edge-1"}} },
		"slimfaas-scaler-b does not answer": func(w *fixture) { w.orchestrator.SetComponent("slimfaas-scaler-b", true) },
		"volumes would be deleted": func(w *fixture) {
			w.orchestrator.Edit("db", func(f *orchestrator.Workload) { f.NoScaleDown = "its volumes would be deleted" })
		},
		"belong to someone else": func(w *fixture) { w.orchestrator.Edit("db", func(f *orchestrator.Workload) { f.Fixed = true }) },
	} {
		runWithFixture(t, twoEdges, func(w *fixture) {
			w.orchestrator.Add("db", nil)
			w.orchestrator.SetComponent("scaler-0", true)
			prepare(w)
			_ = w.lead(1, func() {
				w.sleep(time.Second)
				refusal, err := w.leader.CheckPause(w.t.Context(), "db")
				if err != nil || !strings.Contains(refusal, want) || want == "" && refusal != "" {
					t.Errorf("want %q, got %q, %v", want, refusal, err)
				}
			})
		})
	}
}

func TestChangedTemplateStartsSleepingFunctionOnce(t *testing.T) {
	t.Parallel()
	runWithFixture(t, twoEdges, func(w *fixture) {
		w.orchestrator.Add("api", map[string]string{
			"SlimFaas/WakeOnDeploy": "true", "SlimFaas/ReplicasAtStart": "3", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10",
		})
		_ = w.lead(1, func() {
			w.assertNever("started without a change", 10*time.Second, func() bool { return w.wanted("api") > 0 })
			w.orchestrator.Edit("api", func(f *orchestrator.Workload) { f.TemplateHash = "new" })
			w.waitUntil("one replica runs", 2*time.Second, func() bool { return w.recordSummary("api") == "1 READY" })
			w.waitUntil("asleep again", time.Minute, func() bool { return w.wanted("api") == 0 })
			w.assertNever("started again", time.Minute, func() bool { return w.wanted("api") > 0 })
		})
	})
}
