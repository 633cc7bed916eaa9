package triggers_test

import (
	"testing"
	"testing/synctest"

	"github.com/slimfaas/slimfaas/scaler/internal/triggers"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestEvaluateWithoutStoredMetrics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // queryTimeout must not expire
		empty := triggers.New(triggers.Options{})
		for query, want := range map[string]float64{"1 + 1": 2, "sum(jobs_open) or vector(7)": 7} {
			if got, err := empty.Evaluate(t.Context(), "", &wire.MetricsQuery{Query: query}); err != nil || got != want {
				t.Errorf("%s = %v, %v; want %v", query, got, err, want)
			}
		}
		if got, err := empty.Evaluate(t.Context(), "", &wire.MetricsQuery{Query: "sum(jobs_open)"}); err == nil {
			t.Errorf("a missing metric has the value %v", got)
		}
	})
}
