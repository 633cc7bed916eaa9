package decide

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestOnlyTheCountOfAnOverrideIsUndone(t *testing.T) {
	t.Parallel()
	spec := function.Default()
	for name, c := range map[string]struct {
		f    Function
		want int
	}{
		"after an override":    {Function{FollowedOverride: true}, 1},
		"scaled with kubectl":  {Function{}, 3},
		"an external scaler":   {Function{FollowedOverride: true, ExternalAutoscaler: "hpa"}, 3},
		"it must not go lower": {Function{FollowedOverride: true, StayAwakeReason: "its volumes"}, 3},
	} {
		c.f.Spec, c.f.DesiredReplicas = &spec, 3
		d := Decision{Replicas: 3}
		if c.f.undoEndedOverride(&d); d.Replicas != c.want {
			t.Errorf("%s: replicas = %d, want %d", name, d.Replicas, c.want)
		}
	}
}
