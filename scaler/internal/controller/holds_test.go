package controller_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// store puts the override of an operation into the queue.
func (w *world) store(op *wire.Op) {
	set := op.GetSetScale()
	w.operator(set.GetFunction(), int(set.GetReplicas()), time.Duration(set.GetForMs())*time.Millisecond)
}

func TestPausedFunctionIsStoppedAgainWhenSomethingStartsIt(t *testing.T) {
	t.Parallel()
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("db", map[string]string{"SlimFaas/ReplicasMin": "2"})
		_ = w.lead(1, func() {
			w.until("ready", time.Minute, func() bool { return w.state("db") == "2 READY READY" })
			w.store(hold.PauseOp("db"))
			w.until("stopped", time.Minute, func() bool { return w.explain("db").Pause.Stopped })
			w.sleep(time.Second)
			if _, err := w.orchestrator.Wake(w.t.Context(), "db", "", 1); err != nil {
				t.Error(err)
			}
			w.until("stopped again", time.Minute, func() bool { return w.wanted("db") == 0 })
			if e := w.explain("db"); len(e.Warnings) != 1 || !strings.Contains(e.Warnings[0], "during the pause") {
				t.Errorf("warnings: %q", e.Warnings)
			}
			w.never("started", time.Minute, func() bool { return w.wanted("db") > 0 })
		})
	})
}

func TestPauseIsRefusedWhereItWouldNotHold(t *testing.T) {
	t.Parallel()
	for want, prepare := range map[string]func(*world){
		"": func(w *world) {
			w.orchestrator.SetComponent("slimfaas-scaler-b", true)
			w.tables = []*wire.TableDigest{{Sender: "edge-0", SupportsPause: true}, {Leader: "slimfaas-scaler-b", SupportsPause: true}}
		},
		"edge-1 is of an earlier release":   func(w *world) { w.tables = []*wire.TableDigest{{Sender: "edge-1"}} },
		"slimfaas-scaler-b does not answer": func(w *world) { w.orchestrator.SetComponent("slimfaas-scaler-b", true) },
		"volumes would be deleted": func(w *world) {
			w.orchestrator.Edit("db", func(f *orchestrator.Workload) { f.NoScaleDown = "its volumes would be deleted" })
		},
		"belong to someone else": func(w *world) { w.orchestrator.Edit("db", func(f *orchestrator.Workload) { f.Fixed = true }) },
	} {
		play(t, twoEdges, func(w *world) {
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
	play(t, twoEdges, func(w *world) {
		w.orchestrator.Add("api", map[string]string{
			"SlimFaas/WakeOnDeploy": "true", "SlimFaas/ReplicasAtStart": "3", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": "10",
		})
		_ = w.lead(1, func() {
			w.never("started without a change", 10*time.Second, func() bool { return w.wanted("api") > 0 })
			w.orchestrator.Edit("api", func(f *orchestrator.Workload) { f.TemplateHash = "new" })
			w.until("one replica runs", 2*time.Second, func() bool { return w.state("api") == "1 READY" })
			w.until("asleep again", time.Minute, func() bool { return w.wanted("api") == 0 })
			w.never("started again", time.Minute, func() bool { return w.wanted("api") > 0 })
		})
	})
}
