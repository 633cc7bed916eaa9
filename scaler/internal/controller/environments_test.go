package controller

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/environment"
)

func TestUnassignedAddressesAreListedWhileEdgesMayRefuseCallers(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, c := range map[string]struct {
		scheduledAt time.Time
		want        bool
	}{
		"an ordinary start":          {now.Add(-1500 * time.Millisecond), false},
		"before the first wait ends": {now.Add(-3 * time.Second), true},
		"at the last refusal":        {now.Add(-environment.NewPodTimeout), true},
		"stuck for an hour":          {now.Add(-time.Hour), false},
		"scheduled at unknown time":  {time.Time{}, true},
	} {
		pods := map[string]*orchestrator.Identity{"seed": {IsPending: true, PendingSince: c.scheduledAt}}
		if got := hasLateAddress(now, map[string]*orchestrator.Environment{"pr-1": {AwaitedPods: pods}}); got != c.want {
			t.Errorf("%s: hasLateAddress = %t, want %t", name, got, c.want)
		}
	}
}
