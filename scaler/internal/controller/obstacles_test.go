package controller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TestWhatIsKnownElsewhereIsExplained: a refusal that only the orchestrator hears of, and refused connections that only edges see, are in the
// function's record and in explain for as long as they last.
func TestWhatIsKnownElsewhereIsExplained(t *testing.T) {
	t.Parallel()
	play(t, []string{"edge-0"}, func(w *world) {
		w.orchestrator.Add("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		_ = w.lead(1, func() {
			w.until("f is ready", 2*time.Second, func() bool { return w.state("f") == "1 READY" })
			says := func(want string) {
				t.Helper()
				w.until("the obstacle is told: "+want, time.Second, func() bool {
					record, explained := strings.Join(w.record("f").GetObstacles(), "\n"), strings.Join(w.explain("f").NotReady, "\n")
					return want == "" && record+explained == "" || want != "" && strings.Contains(record, want) && strings.Contains(explained, want)
				})
			}
			says("")
			w.orchestrator.Edit("f", func(f *orchestrator.Workload) { f.Refusal = "no pod can be made: exceeded quota" })
			says("exceeded quota")
			w.orchestrator.Edit("f", func(f *orchestrator.Workload) { f.Refusal = "" })
			says("")

			refuse := func(sequence uint64, replicas ...string) {
				w.loads.Apply(time.Now(), &wire.LoadReport{
					Edge: "edge-1", Incarnation: "1", Sequence: sequence, Functions: []*wire.FunctionLoad{{Function: "f", Refusing: replicas}},
				})
				w.leader.Changed()
			}
			refuse(1, w.record("f").GetReplicas()[0].GetName())
			says(`SlimFaas/Port: "8080"`)
			refuse(2)
			says("")

			w.orchestrator.Add("g", nil)
			w.orchestrator.Fail(func(what string, _ bool) error {
				if strings.HasPrefix(what, "wake g") {
					return fmt.Errorf("%w: label the namespace", orchestrator.ErrRefused)
				}
				return nil
			})
			w.until("g is known", time.Second, func() bool { return w.record("g") != nil })
			w.waker.WakeNow([]string{"g"})
			w.until("it is told why g is not started", time.Second, func() bool {
				return strings.Contains(strings.Join(w.explain("g").NotReady, "\n"), "label the namespace")
			})
		})
	})
}
