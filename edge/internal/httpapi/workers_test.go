package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWorkerAuthentication(t *testing.T) {
	t.Parallel()
	accept := func(w http.ResponseWriter, _ *http.Request, who worker.Identity) {
		_, _ = fmt.Fprintf(w, "in %q", who.Namespace)
	}
	for _, c := range []struct {
		what, peer, header string
		o                  httpapi.Workers
		public             bool
		want               string
	}{
		{what: "a replica", peer: internalPeer, want: `200 in "default"`},
		{what: "an untrusted replica", peer: untrustedPeer, want: "401"},
		{what: "a page at a replica's address", peer: internalPeer, header: "Origin: https://example.org", want: "401"},
		{what: "an external caller", peer: externalPeer, want: "401"},
		{what: "a forged X-Forwarded-For", peer: externalPeer, header: "X-Forwarded-For: 10.0.0.1", want: "401"},
		{what: "an external caller behind a proxy", peer: proxyPeer, header: "X-Forwarded-For: 203.0.113.5", want: "401"},
		{what: "an external caller with Open", peer: externalPeer, o: httpapi.Workers{Open: true}, want: `200 in ""`},
		{what: "the public port", peer: internalPeer, public: true, want: "404"},
		{what: "a replica with OnPublic", peer: internalPeer, public: true, o: httpapi.Workers{OnPublic: true}, want: "200"},
		{
			what: "an external caller with OnPublic", peer: externalPeer, public: true,
			o: httpapi.Workers{OnPublic: true}, want: "401",
		},
	} {
		b := setup(t)
		c.o.Accept = accept
		handler := b.api.HandleWorkers(c.o)
		if c.public {
			handler = b.api.Public()
		}
		w := doRequest(handler, c.peer, "GET", "/ws", "Connection: Upgrade", "Upgrade: websocket", c.header)
		if got := fmt.Sprint(w.Code, " ", w.Body); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

func TestOnlyWorkerNamesAreCaseInsensitive(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.addFunction("thumbs", function.Specification{}, &wire.FunctionRecord{Kind: wire.KindWorker})
	for name, want := range map[string]int{"Thumbs": http.StatusOK, "Fibonacci": http.StatusNotFound} {
		if w := doRequest(b.api.Public(), externalPeer, "GET", "/function/"+name+"/x"); w.Code != want {
			t.Errorf("%s: %d, want %d", name, w.Code, want)
		}
	}
}
