package httpapi_test

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestShortNameMeansOwnNamespace(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	for name, record := range map[string]*wire.FunctionRecord{
		"api.own":    {Workload: "api.own", Namespace: "own"},
		"api.shop":   {Workload: "api.shop", Namespace: "shop"},
		"cart.shop":  {Workload: "cart.shop", Namespace: "shop"},
		"v1.api.own": {Workload: "v1.api.own", Namespace: "own"},
		"dotted.own": {Workload: "dotted.own.own", Namespace: "own"},
		"worker.own": {Kind: wire.KindWorker, Namespace: "own"},
	} {
		record.OwnNamespace = "own"
		fx.AddFunction(name, function.Specification{}, record)
	}
	for name, want := range map[string]string{
		"api": "api.own", "api.own": "api.own", "api.shop": "api.shop", "v1.api": "v1.api.own",
		"cart": "", "dotted": "", "worker": "",
	} {
		got := ""
		if f, ok := fx.API.FindFunction(name); ok {
			got = f.Name()
		}
		if got != want {
			t.Errorf("Find(%q) = %q, want %q", name, got, want)
		}
	}
}
