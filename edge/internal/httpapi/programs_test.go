package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
)

func TestListedNonBrowserAgentsKeepTheirPermissions(t *testing.T) {
	t.Parallel()
	const billingAgentHeader = "User-Agent: Mozilla/5.0 (compatible; Billing/1.0)"
	fx := apitest.NewFixture(t)
	wantStatus := func(want int, peer string, headers ...string) {
		t.Helper()
		if w := apitest.DoRequest(fx.API.PublicHandler(), peer, "GET", "/function/secret", headers...); w.Code != want {
			t.Errorf("%s %q with %q: got %d, want %d", peer, headers, fx.API.NonBrowserAgents, w.Code, want)
		}
	}
	wantStatus(http.StatusNotFound, apitest.InternalPeer, billingAgentHeader)
	fx.API.NonBrowserAgents = access.NonBrowserAgents{"billing/"}
	wantStatus(http.StatusOK, apitest.InternalPeer, billingAgentHeader)
	wantStatus(http.StatusNotFound, apitest.ExternalPeer, billingAgentHeader)
	wantStatus(http.StatusNotFound, apitest.InternalPeer, billingAgentHeader, "Origin: http://page.example")
	wantStatus(http.StatusNotFound, apitest.InternalPeer,
		"User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0")
}
