package triggers

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

func TestEqualReadingsAreNewsOnlyAfterExpiry(t *testing.T) {
	t.Parallel()
	readings := []scale.TriggerReading{{Value: 1}}
	for expiresIn, want := range map[time.Duration]bool{time.Hour: false, -time.Hour: true} {
		triggers := New(Options{})
		triggers.lastWorkloads = &workload.Snapshot{}
		f := &trackedFunction{
			metrics:          &functionMetrics{},
			readings:         readings,
			readingsExpireAt: time.Now().Add(expiresIn),
		}
		triggers.storeReadings(f, "f", readings, time.Now(), time.Now().Add(time.Hour))
		if got := triggers.readingsChanged.Load(); got != want {
			t.Errorf("after readings that expire in %v, readingsChanged = %t, want %t", expiresIn, got, want)
		}
	}
}
