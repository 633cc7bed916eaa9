package usage

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// countingMeter counts its calls and always returns the same replicas.
type countingMeter struct {
	replicas map[string]orchestrator.Resources
	calls    atomic.Int32
}

func (m *countingMeter) Usage(context.Context) (orchestrator.Usage, error) {
	m.calls.Add(1)
	return orchestrator.Usage{PerReplica: m.replicas}, nil
}

func TestMeasurementBurstEndsEarlyWithoutReplicas(t *testing.T) {
	t.Parallel()
	for wantMeasurements, replicas := range map[int32]map[string]orchestrator.Resources{2: nil,
		13: {"f": {MemoryBytes: 1}}} {
		synctest.Test(t, func(t *testing.T) {
			meter, measureRequested := &countingMeter{replicas: replicas}, notify.NewSignal()
			go Options{Meter: meter, Loads: &demand.Loads{}}.measureLoop(t.Context(), &deltaReporter{}, measureRequested)
			for range 2 {
				measureRequested.Send()
				<-time.After(2 * burstDuration)
				if got := meter.calls.Swap(0); got != wantMeasurements {
					t.Errorf("%d measurements with %d replicas, want %d", got, len(replicas), wantMeasurements)
				}
			}
		})
	}
}
