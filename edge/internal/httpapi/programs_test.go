package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
)

func TestListedNonBrowserAgentsKeepTheirPermissions(t *testing.T) {
	t.Parallel()
	const billingAgentHeader = "User-Agent: Mozilla/5.0 (compatible; Billing/1.0)"
	fx := newFixture(t)
	wantStatus := func(want int, peer string, headers ...string) {
		t.Helper()
		if w := doRequest(fx.api.PublicHandler(), peer, "GET", "/function/secret", headers...); w.Code != want {
			t.Errorf("%s %q with %q: got %d, want %d", peer, headers, fx.api.NonBrowserAgents, w.Code, want)
		}
	}
	wantStatus(http.StatusNotFound, internalPeer, billingAgentHeader)
	fx.api.NonBrowserAgents = access.NonBrowserAgents{"billing/"}
	wantStatus(http.StatusOK, internalPeer, billingAgentHeader)
	wantStatus(http.StatusNotFound, externalPeer, billingAgentHeader)
	wantStatus(http.StatusNotFound, internalPeer, billingAgentHeader, "Origin: http://page.example")
	wantStatus(http.StatusNotFound, internalPeer,
		"User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0")
}
