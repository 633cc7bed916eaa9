package components

import (
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

func TestFunctionsCannotAskForPortsOfTheStack(t *testing.T) {
	t.Parallel()
	plan := launchPlan{ports: ports.Assignments{"edge-0": {"public": 30021, "unused": 0}, "queue-0": {"a": 9, "b": 10}}}
	if got, want := plan.listenPorts().String(), "1-8,11-30020,30022-65535"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAutomaticPortsStayOnLoopback(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]bool{"": true, "[::1]:1": true, ":1": false, "0.0.0.0:1": false} {
		plan := launchPlan{cluster: manifest.Cluster{Edges: 1}, environ: map[string]string{"EDGE_PUBLIC_ADDRESS": address}}
		if got := plan.hasAutomaticPorts(); got != want {
			t.Errorf("EDGE_PUBLIC_ADDRESS=%s: got %v, want %v", address, got, want)
		}
	}
}
