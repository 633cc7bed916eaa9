package operatorapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestExplainNamesClientsOnlyToOperators(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	fx.Functions.Apply(&wire.FunctionRecord{Name: "fibonacci", WakeLoop: 3}, &function.Specification{})
	fx.wakers = []*wire.Client{{Function: "fibonacci", Address: "10.9.8.1"}}
	fx.holders = []*wire.Client{
		{Address: "10.9.8.2", Connections: 1, AgeMs: 5},
		{Address: "10.9.8.3", Connections: 1, AgeMs: 7},
		{Address: "10.9.8.2", Connections: 2, AgeMs: 9},
	}
	body := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/explain/fibonacci").Body.String()
	for _, want := range []string{
		`"Warnings":["fibonacci was woken right after each of its last 3 stops. The client at 10.9.8.1 `,
		`"Holders":[{"Address":"10.9.8.2","Connections":3,"OpenForMs":9},{"Address":"10.9.8.3",`,
	} {
		if !strings.Contains(body, want) {
			t.Errorf("got %s, want %s", body, want)
		}
	}
	for _, handler := range []http.Handler{fx.API.InternalHandler(), fx.API.PublicHandler()} {
		for _, target := range []string{"/explain/fibonacci", "/status-function/fibonacci", "/?troubles&checks"} {
			if body := apitest.DoRequest(handler, apitest.ExternalPeer, "GET", target).Body.String(); strings.Contains(body,
				"10.9.8.") {
				t.Errorf("%s tells an external caller %s", target, body)
			}
		}
	}
}
