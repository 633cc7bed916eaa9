package operatorapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The edge must pass on the fields named Future, which it does not know, and not invent those that a scaler omits.
func TestResponsesMatchGoldenFile(t *testing.T) {
	t.Parallel()
	fx := newOperatorFixture(t)
	fx.Functions.Apply(&wire.FunctionRecord{Name: "fibonacci", WakeLoop: 3}, &function.Specification{})
	fx.wakers = []*wire.Client{{Function: "fibonacci", Address: "10.9.8.1"}}
	fx.holders = []*wire.Client{{Address: "10.9.8.2", Connections: 1, AgeMs: 5}}
	fx.onRestart = func(response *wire.ExplainResponse) { response.Restarted = true }
	const explanation = `{"Function":"f","Future":18446744073709551615,"Facts":{"InFlight":1,"Future":[1]},` +
		`"Cuts":[{"AgoMs":1,"Detail":"cut","Future":true}],"Warnings":["from the scaler"]}`
	var transcript strings.Builder
	for _, c := range []struct{ method, target, fromScaler string }{
		{"GET", "/explain/fibonacci", explanation},
		{"GET", "/explain/limited", explanation},
		{"GET", "/explain/job/report", `{"Job":"report","Running":1,"Future":1}`},
		{"POST", "/restart/fibonacci", explanation},
		{"DELETE", "/names/app", `"photos"`},
		{"GET", "/cluster", ""},
	} {
		fx.explain = func(string) (*wire.ExplainResponse, error) {
			return &wire.ExplainResponse{Found: true, Scaler: "scaler-0", Json: []byte(c.fromScaler)}, nil
		}
		w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, c.method, c.target)
		var body bytes.Buffer
		if err := json.Indent(&body, w.Body.Bytes(), "", "  "); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&transcript, "# %s %s: %d\n%s\n", c.method, c.target, w.Code, &body)
	}
	testkit.CompareOutput(t, "testdata/responses.golden", transcript.String())
}
