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
func TestUnavailableReasonsAppearInRecordAndExplanation(t *testing.T) {
	t.Parallel()
	runWithFixture(t, []string{"edge-0"}, func(fx *fixture) {
		fx.orchestrator.AddFunction("f", map[string]string{"SlimFaas/ReplicasMin": "1"})
		_ = fx.runAsLeader(1, func() {
			fx.waitUntil("f is ready", 2*time.Second, func() bool { return fx.recordSummary("f") == "1 READY" })
			waitForReason := func(want string) {
				t.Helper()
				fx.waitUntil("reason is reported: "+want, time.Second, func() bool {
					inRecord := strings.Join(fx.lastRecord("f").GetObstacles(), "\n")
					inExplanation := strings.Join(fx.explain("f").NotReadyReasons, "\n")
					return want == "" && inRecord+inExplanation == "" || want != "" && strings.Contains(inRecord, want) &&
						strings.Contains(inExplanation, want)
				})
			}
			waitForReason("")
			fx.orchestrator.EditWorkload("f", func(f *orchestrator.Workload) {
				f.ReplicaCreateError = "cannot create a pod: exceeded quota"
			})
			waitForReason("exceeded quota")
			fx.orchestrator.EditWorkload("f", func(f *orchestrator.Workload) { f.ReplicaCreateError = "" })
			waitForReason("")

			reportRefusingReplicas := func(sequence uint64, replicas ...string) {
				fx.loads.Apply(time.Now(), &wire.LoadReport{
					Edge:        "edge-1",
					Incarnation: "1",
					Sequence:    sequence,
					Functions:   []*wire.FunctionLoad{{Function: "f", Refusing: replicas}},
				})
				fx.scalerController.NotifyDemandChanged()
			}
			reportRefusingReplicas(1, fx.lastRecord("f").GetReplicas()[0].GetName())
			waitForReason(`SlimFaas/Port: "8080"`)
			reportRefusingReplicas(2)
			waitForReason("")

			fx.orchestrator.AddFunction("g", nil)
			fx.orchestrator.SetFailHook(func(request string, _ bool) error {
				if strings.HasPrefix(request, "wake g") {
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
