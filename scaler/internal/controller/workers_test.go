package controller_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestTableSaysThatWorkersAreUnknownUntilTheQueueListsThem(t *testing.T) {
	t.Parallel()
	for _, functions := range [][]*wire.WorkerFunction{
		nil, {{Name: "render", Specification: function.Encode(function.Default())}},
	} {
		runWithFixture(t, twoEdges, func(fx *fixture) {
			marker := func() *wire.FunctionRecord { return fx.lastRecord(wire.WorkersUnknownRecord) }
			fx.workloads.ExpectWorkers()
			_ = fx.runAsLeader(1, func() {
				fx.waitUntil("the workers are unknown", time.Second, func() bool { return marker() != nil })
				if _, err := fx.scalerController.Publisher.Pages(nil); err != nil {
					t.Errorf("the other functions cannot be pulled meanwhile: %v", err)
				}
				fx.assertNever("the workers are known", time.Minute, func() bool { return marker().GetDeleted() })
				fx.workloads.UpdateWorkers(&wire.WatchWorkersResponse{Functions: functions})
				fx.waitUntil("the workers are known", time.Second, func() bool { return marker().GetDeleted() })
				for _, f := range functions {
					record := fx.lastRecord(f.GetName())
					if record == nil || record.GetVersion().GetSeq() > marker().GetVersion().GetSeq() {
						t.Errorf("%v does not precede %v", record, marker())
					}
				}
			})
		})
	}
}
