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
	runWithFixture(t, []string{"edge-0"}, func(fx *fixture) {
		fx.orchestrator.Add("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		_ = fx.lead(1, func() {
			fx.waitUntil("f is ready", 2*time.Second, func() bool { return fx.recordSummary("f") == "1 READY" })
			waitForObstacle := func(want string) {
				t.Helper()
				fx.waitUntil("obstacle is reported: "+want, time.Second, func() bool {
					record := strings.Join(fx.lastRecord("f").GetObstacles(), "\n")
					explained := strings.Join(fx.explain("f").NotReadyReasons, "\n")
					return want == "" && record+explained == "" || want != "" && strings.Contains(record, want) &&
						strings.Contains(explained, want)
				})
			}
			waitForObstacle("")
			fx.orchestrator.Edit("f", func(f *orchestrator.Workload) { f.Refusal = "no pod can be made: exceeded quota" })
			waitForObstacle("exceeded quota")
			fx.orchestrator.Edit("f", func(f *orchestrator.Workload) { f.Refusal = "" })
			waitForObstacle("")

			refuse := func(sequence uint64, replicas ...string) {
				fx.loads.Apply(time.Now(), &wire.LoadReport{
					Edge: "edge-1", Incarnation: "1", Sequence: sequence,
					Functions: []*wire.FunctionLoad{{Function: "f", Refusing: replicas}},
				})
				fx.leader.NotifyDemandChanged()
			}
			refuse(1, fx.lastRecord("f").GetReplicas()[0].GetName())
			waitForObstacle(`SlimFaas/Port: "8080"`)
			refuse(2)
			waitForObstacle("")

			fx.orchestrator.Add("g", nil)
			fx.orchestrator.Fail(func(what string, _ bool) error {
				if strings.HasPrefix(what, "wake g") {
					return fmt.Errorf("%w: label the namespace", orchestrator.ErrRefused)
				}
				return nil
			})
			fx.waitUntil("g is known", time.Second, func() bool { return fx.lastRecord("g") != nil })
			fx.waker.WakeNow([]string{"g"})
			fx.waitUntil("the refusal to start g is explained", time.Second, func() bool {
				return strings.Contains(strings.Join(fx.explain("g").NotReadyReasons, "\n"), "label the namespace")
			})
		})
	})
}
