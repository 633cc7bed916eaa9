package workerapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/workerapi"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeHub responds with the worker's namespace.
type fakeHub struct{}

func (fakeHub) Accept(w http.ResponseWriter, _ *http.Request, identity worker.Identity) {
	_, _ = fmt.Fprintf(w, "in %q", identity.Namespace)
}

func TestWorkerAuthentication(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, peer, header string
		routes             workerapi.Routes
		onPublicPort       bool
		want               string
	}{
		{name: "a replica", peer: apitest.InternalPeer, want: `200 in "default"`},
		{name: "an untrusted replica", peer: apitest.UntrustedPeer, want: "401"},
		{name: "a page at a replica's address", peer: apitest.InternalPeer, header: "Origin: https://example.org",
			want: "401"},
		{name: "an external caller", peer: apitest.ExternalPeer, want: "401"},
		{name: "a forged X-Forwarded-For", peer: apitest.ExternalPeer, header: "X-Forwarded-For: 10.0.0.1", want: "401"},
		{name: "an external caller behind a proxy", peer: apitest.ProxyPeer, header: "X-Forwarded-For: 203.0.113.5",
			want: "401"},
		{
			name: "an external caller with AllowAnyone", peer: apitest.ExternalPeer, routes: workerapi.Routes{AllowAnyone: true},
			want: `200 in ""`,
		},
		{name: "the public port", peer: apitest.InternalPeer, onPublicPort: true, want: "404"},
		{
			name: "a replica with OnPublicPort", peer: apitest.InternalPeer, onPublicPort: true,
			routes: workerapi.Routes{OnPublicPort: true}, want: "200",
		},
		{
			name: "an external caller with OnPublicPort", peer: apitest.ExternalPeer, onPublicPort: true,
			routes: workerapi.Routes{OnPublicPort: true}, want: "401",
		},
	} {
		fx := apitest.NewFixture(t)
		c.routes.Hub = fakeHub{}
		handler := workerapi.Register(fx.API, c.routes)
		if c.onPublicPort {
			handler = fx.API.PublicHandler()
		}
		w := apitest.DoRequest(handler, c.peer, "GET", "/ws", "Connection: Upgrade", "Upgrade: websocket", c.header)
		if got := fmt.Sprint(w.Code, " ", w.Body); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestOnlyWorkerNamesAreCaseInsensitive(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddFunction("thumbs", function.Specification{}, &wire.FunctionRecord{Kind: wire.KindWorker})
	for name, want := range map[string]int{"Thumbs": http.StatusOK, "Fibonacci": http.StatusNotFound} {
		if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET",
			"/function/"+name+"/x"); w.Code != want {
			t.Errorf("%s: %d, want %d", name, w.Code, want)
		}
	}
}
