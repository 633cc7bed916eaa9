package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

func TestWakeAllNamesEachRoutedServiceOnce(t *testing.T) {
	t.Parallel()
	progress := override.ProgressOf([]*wire.FunctionRecord{{
		Name: "backend", Namespace: "shop", KeepAwake: wire.KeepAwake_KEEP_AWAKE_SKIPPED,
		Ports: []*wire.PortGrant{{Port: 5432}, {Port: 21000, Service: "api:80"}, {Port: 21001, Service: "api:443"}},
	}})
	var out strings.Builder
	err := WaitUntilAwake(t.Context(), &out, func(context.Context) (override.Progress, error) { return progress, nil })
	if err != nil || strings.Count(out.String(), "needs its selector back") != 1 ||
		!strings.Contains(out.String(), "Service shop/api needs") {
		t.Errorf("output %q, error %v", out.String(), err)
	}
}
