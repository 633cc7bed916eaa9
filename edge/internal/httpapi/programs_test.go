package httpapi_test

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
)

func TestListedProgramsKeepTheirPermissions(t *testing.T) {
	t.Parallel()
	const billing = "User-Agent: Mozilla/5.0 (compatible; Billing/1.0)"
	b := setup(t)
	check := func(want int, peer string, headers ...string) {
		t.Helper()
		if w := doRequest(b.api.Public(), peer, "GET", "/function/secret", headers...); w.Code != want {
			t.Errorf("%s %q with %q: got %d, want %d", peer, headers, b.api.ProgramAgents, w.Code, want)
		}
	}
	check(http.StatusNotFound, internalPeer, billing)
	b.api.ProgramAgents = access.Programs{"billing/"}
	check(http.StatusOK, internalPeer, billing)
	check(http.StatusNotFound, externalPeer, billing)
	check(http.StatusNotFound, internalPeer, billing, "Origin: http://page.example")
	check(http.StatusNotFound, internalPeer,
		"User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0")
}
