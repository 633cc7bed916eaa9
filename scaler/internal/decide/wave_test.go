package decide_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A function is called for the first half of each period and idle for the second, for ten minutes. Periods
// range from 1 s to 120 s.
func TestSquareWavesChangeTheScaleAtMostTwicePerIdleTime(t *testing.T) {
	testkit.SkipUnderRace(t)
	t.Parallel()
	const idleTimeout, testDuration, step = 10 * time.Second, 10 * time.Minute, 250 * time.Millisecond
	for seconds := range 120 {
		if testing.Short() && seconds%10 != 0 {
			continue
		}
		period := time.Duration(seconds+1) * time.Second
		f := newFunction("wave", nil)
		changes := 0
		for elapsed := time.Duration(0); elapsed < testDuration; elapsed += step {
			now := noon.Add(elapsed)
			f.OpenCalls = decide.OpenCalls{}
			if hasCalls := elapsed%period < period/2; hasCalls && f.DesiredReplicas == 0 {
				f.OpenCalls.WaitingForReplica = 1
			} else if hasCalls {
				f.OpenCalls.InFlight = 1
			}
			if f.OpenCalls.Any() {
				f.LastKnownActivityAt = now
				f.LastObservedActivityAt = now
			}
			if d := decide.NewEvaluator(now, []*decide.Function{f}).Decide(f); d.Replicas != f.DesiredReplicas {
				f.DesiredReplicas = d.Replicas
				f.ReadyReplicas = d.Replicas
				changes++
			}
		}
		maxChanges := 1 // it wakes once, and the pauses are too short for it to sleep
		if period/2+step > idleTimeout {
			maxChanges = 2 * int((testDuration+period-1)/period)
		}
		maxChanges = min(maxChanges, 2*int(testDuration/idleTimeout))
		if changes > maxChanges {
			t.Errorf("period %v: %d changes in ten minutes, want %d at most", period, changes, maxChanges)
		}
	}
}
