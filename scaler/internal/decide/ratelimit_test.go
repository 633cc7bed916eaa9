package decide_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/shared/function"
)

// A replica runs one call at a time, each call takes a second, and 60 are due.
func TestRateLimitCapsQueueSeconds(t *testing.T) {
	t.Parallel()
	for limit, want := range map[function.RateLimit]struct {
		replicas int
		formula  string
	}{
		"":       {7, "60 due"},
		"100/1s": {7, "60 due"},
		"3/1s":   {3, "RateLimit 3/1s × 1 s"},
		"60/1m":  {1, "RateLimit 60/1m × 1 s"},
	} {
		f := newFunction("f", nil)
		f.Spec.Scale = &function.Scale{Target: &function.Target{QueueSeconds: 10}}
		f.Spec.NumberParallelRequestPerPod = 1
		f.Spec.Configuration.DefaultAsync.RateLimit = limit
		f.DesiredReplicas = 1
		f.ReadyReplicas = 1
		f.AsyncCalls.Queued = 60
		f.AutoscalerInputs = &decide.AutoscalerInputs{History: &scale.History{}, Counts: scale.Counts{Queued: 60}}
		var d decide.Decision
		for i := range 10 {
			elapsed := time.Duration(i) * time.Second
			f.AutoscalerInputs.Counts.AsyncAndEventCalls = scale.CallCounters{
				Started:    uint64(i + 1),
				InProgress: 1,
				BusyTime:   elapsed,
			}
			d = decide.NewEvaluator(noon.Add(elapsed), []*decide.Function{f}).Decide(f)
		}
		formula := d.Scaling.Signals[0].Formula()
		if d.Replicas != want.replicas {
			t.Errorf("limit %q: Replicas = %d (%s), want %d", limit, d.Replicas, formula, want.replicas)
		}
		if !strings.Contains(formula, want.formula) {
			t.Errorf("limit %q: Formula() = %q, want it to contain %q", limit, formula, want.formula)
		}
	}
}

func TestReasonNamesRateLimit(t *testing.T) {
	t.Parallel()
	const waiting = "async calls are waiting for the rate limit"
	for name, tt := range map[string]struct {
		replicas      int
		rateLimited   uint64
		nextAttemptIn time.Duration
		want          string
	}{
		"awake until the next attempt":   {1, 5, time.Second, waiting},
		"sleeps before the next attempt": {1, 5, time.Hour, function.ReasonIdle},
		"asleep":                         {0, 5, time.Hour, waiting},
		"asleep with delayed calls":      {0, 0, time.Hour, function.ReasonAsleep},
	} {
		f := newFunction("f", nil)
		f.DesiredReplicas = tt.replicas
		f.ReadyReplicas = tt.replicas
		f.LastKnownActivityAt = noon
		f.AsyncCalls = decide.AsyncCalls{
			Delayed:       5,
			HeldBack:      tt.rateLimited,
			RateLimited:   tt.rateLimited,
			NextAttemptAt: noon.Add(tt.nextAttemptIn),
		}
		d := decide.NewEvaluator(noon, []*decide.Function{f}).Decide(f)
		if d.Replicas != tt.replicas {
			t.Errorf("%s: Replicas = %d, want %d", name, d.Replicas, tt.replicas)
		}
		if d.Reason != tt.want {
			t.Errorf("%s: Reason = %q, want %q", name, d.Reason, tt.want)
		}
	}
}
