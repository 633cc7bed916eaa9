package operatorapi_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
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
	fx.otherEdges = []*wire.Attempts{{LastCall: &wire.Client{Kind: "Connection", Address: "10.9.8.4"}}}
	body := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/explain/fibonacci").Body.String()
	for _, want := range []string{
		`"Warnings":["fibonacci was woken right after each of its last 3 stops. The client at 10.9.8.1 `,
		`"Text":"a TCP connection from 10.9.8.4"`,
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

func TestExplainChoosesAmongTheCallsOfAllEdges(t *testing.T) {
	t.Parallel()
	request := func(path string, ageMs uint64) *wire.Client {
		return &wire.Client{Kind: "Request", Method: "GET", Path: path, Address: "10.0.0.1", UserAgent: "Kuma", AgeMs: ageMs}
	}
	edges := []*wire.Attempts{
		{WakingCall: request("/gave-up", 900_000), LastCall: request("/earlier", 700)},
		{WakingCall: request("/first", 60_010), LastCall: request("/last", 300)},
		{WakingCall: request("/during-the-wake", 57_000), LastCall: request("/during-the-wake", 57_000)},
	}
	const byRequest = `{"LastWake":{"Kind":"Request","AgoMs":60000,"Text":"a call"}}`
	for name, c := range map[string]struct {
		fromScaler         string
		edges              []*wire.Attempts
		wantWake, wantCall string
	}{
		"a request":       {byRequest, edges, `GET /first from 10.0.0.1, user agent "Kuma"`, "GET /last "},
		"restarted edges": {byRequest, nil, "a call", ""},
		"a new leader":    {`{}`, edges[1:2], "GET /first ", "GET /last "},
		"a schedule": {
			`{"LastWake":{"Kind":"Schedule","AgoMs":60000,"Text":"its schedule"}}`, edges, "its schedule", "GET /last ",
		},
	} {
		fx := newOperatorFixture(t)
		fx.otherEdges = c.edges
		fx.explain = func(string) (*wire.ExplainResponse, error) {
			return &wire.ExplainResponse{Found: true, Json: []byte(c.fromScaler)}, nil
		}
		body := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/explain/limited").Body.Bytes()
		var got struct{ LastWake, LastCall statusview.Activity }
		if err := json.Unmarshal(body, &got); err != nil {
			t.Fatal(err)
		}
		if !strings.HasPrefix(got.LastWake.Text, c.wantWake) || !strings.HasPrefix(got.LastCall.Text, c.wantCall) {
			t.Errorf("%s: last wake %q and last call %q, want %q and %q",
				name, got.LastWake.Text, got.LastCall.Text, c.wantWake, c.wantCall)
		}
	}
}
