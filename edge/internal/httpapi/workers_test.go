package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/workerapi"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWorkerAuthentication(t *testing.T) {
	t.Parallel()
	accept := func(w http.ResponseWriter, _ *http.Request, identity worker.Identity) {
		_, _ = fmt.Fprintf(w, "in %q", identity.Namespace)
	}
	for _, c := range []struct {
		name, peer, header string
		routes             workerapi.Routes
		onPublicListener   bool
		want               string
	}{
		{name: "a replica", peer: internalPeer, want: `200 in "default"`},
		{name: "an untrusted replica", peer: untrustedPeer, want: "401"},
		{name: "a page at a replica's address", peer: internalPeer, header: "Origin: https://example.org", want: "401"},
		{name: "an external caller", peer: externalPeer, want: "401"},
		{name: "a forged X-Forwarded-For", peer: externalPeer, header: "X-Forwarded-For: 10.0.0.1", want: "401"},
		{name: "an external caller behind a proxy", peer: proxyPeer, header: "X-Forwarded-For: 203.0.113.5", want: "401"},
		{
			name: "an external caller with AllowAnyone", peer: externalPeer, routes: workerapi.Routes{AllowAnyone: true},
			want: `200 in ""`,
		},
		{name: "the public port", peer: internalPeer, onPublicListener: true, want: "404"},
		{
			name: "a replica with OnPublicListener", peer: internalPeer, onPublicListener: true,
			routes: workerapi.Routes{OnPublicListener: true}, want: "200",
		},
		{
			name: "an external caller with OnPublicListener", peer: externalPeer, onPublicListener: true,
			routes: workerapi.Routes{OnPublicListener: true}, want: "401",
		},
	} {
		fx := newFixture(t)
		c.routes.Accept = accept
		handler := workerapi.Register(fx.api, c.routes)
		if c.onPublicListener {
			handler = fx.api.PublicHandler()
		}
		w := doRequest(handler, c.peer, "GET", "/ws", "Connection: Upgrade", "Upgrade: websocket", c.header)
		if got := fmt.Sprint(w.Code, " ", w.Body); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestOnlyWorkerNamesAreCaseInsensitive(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	fx.addFunction("thumbs", function.Specification{}, &wire.FunctionRecord{Kind: wire.KindWorker})
	for name, want := range map[string]int{"Thumbs": http.StatusOK, "Fibonacci": http.StatusNotFound} {
		if w := doRequest(fx.api.PublicHandler(), externalPeer, "GET", "/function/"+name+"/x"); w.Code != want {
			t.Errorf("%s: %d, want %d", name, w.Code, want)
		}
	}
}
