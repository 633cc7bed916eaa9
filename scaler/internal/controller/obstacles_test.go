package controller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Refusals by the orchestrator, and refused connections that only edges see, appear in the function's record
// and explanation for as long as they last.
func TestObstaclesAppearInRecordAndExplanation(t *testing.T) {
	t.Parallel()
	runWithFixture(t, []string{"edge-0"}, func(w *fixture) {
		w.orchestrator.Add("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		_ = w.lead(1, func() {
			w.waitUntil("f is ready", 2*time.Second, func() bool { return w.recordSummary("f") == "1 READY" })
			waitForObstacle := func(want string) {
				t.Helper()
				w.waitUntil("obstacle is reported: "+want, time.Second, func() bool {
					record, explained := strings.Join(w.lastRecord("f").GetObstacles(), "\n"), strings.Join(w.explain("f").NotReady, "\n")
					return want == "" && record+explained == "" || want != "" && strings.Contains(record, want) && strings.Contains(explained, want)
				})
			}
			waitForObstacle("")
			w.orchestrator.Edit("f", func(f *orchestrator.Workload) { f.Refusal = "no pod can be made: exceeded quota" })
			waitForObstacle("exceeded quota")
			w.orchestrator.Edit("f", func(f *orchestrator.Workload) { f.Refusal = "" })
			waitForObstacle("")

			refuse := func(sequence uint64, replicas ...string) {
				w.loads.Apply(time.Now(), &wire.LoadReport{
					Edge: "edge-1", Incarnation: "1", Sequence: sequence, Functions: []*wire.FunctionLoad{{Function: "f", Refusing: replicas}},
				})
				w.leader.Changed()
			}
			refuse(1, w.lastRecord("f").GetReplicas()[0].GetName())
			waitForObstacle(`SlimFaas/Port: "8080"`)
			refuse(2)
			waitForObstacle("")

			w.orchestrator.Add("g", nil)
			w.orchestrator.Fail(func(what string, _ bool) error {
				if strings.HasPrefix(what, "wake g") {
					return fmt.Errorf("%w: label the namespace", orchestrator.ErrRefused)
				}
				return nil
			})
			w.waitUntil("g is known", time.Second, func() bool { return w.lastRecord("g") != nil })
			w.waker.WakeNow([]string{"g"})
			w.waitUntil("the refusal to start g is explained", time.Second, func() bool {
				return strings.Contains(strings.Join(w.explain("g").NotReady, "\n"), "label the namespace")
			})
		})
	})
}
