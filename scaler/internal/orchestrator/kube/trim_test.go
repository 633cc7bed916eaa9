package kube

import (
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestEveryTransformKeepsItsOwnResult(t *testing.T) {
	t.Parallel()
	s := &watchSession{
		scope:        apiclient.Scope{Own: "system", Watched: []string{""}},
		client:       &apiclient.Client{},
		servicePorts: make(function.PortRanges, 1),
	}
	for _, r := range s.watchedResources() {
		t.Run(r.Resource, func(t *testing.T) {
			t.Parallel()
			podtest.CheckTransformTwice(t, r.exampleObject, r.trim)
		})
	}
}
