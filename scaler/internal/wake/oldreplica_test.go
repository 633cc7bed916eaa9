package wake_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func TestSingleWakeOutlastsTheOldReplica(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*fixture){
		"it exits": func(fx *fixture) {
			fx.orchestrator.EditWorkload("db", func(w *orchestrator.Workload) { w.Replicas = nil })
			synctest.Sleep(0)
		},
		"its deadline passes": func(fx *fixture) { synctest.Sleep(2 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			runWithFixture(t, func(fx *fixture) {
				fx.orchestrator.AddFunction("db", nil)
				fx.orchestrator.EditWorkload("db", func(w *orchestrator.Workload) {
					w.WaitsForOldReplicas = true
					w.Replicas = []orchestrator.Replica{{Name: "old", ExitDeadline: time.Now().Add(100 * time.Second)}}
				})
				fx.broadcastWake("db")
				synctest.Sleep(99 * time.Second)
				fx.expectRequests()
				end(fx)
				fx.expectRequests("wake db 1")
			})
		})
	}
}
