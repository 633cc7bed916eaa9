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
		if w := do(b.api.Public(), peer, "GET", "/function/secret", headers...); w.Code != want {
			t.Errorf("%s %q with %q: got %d, want %d", peer, headers, b.api.Programs, w.Code, want)
		}
	}
	check(http.StatusNotFound, insider, billing)
	b.api.Programs = access.Programs{"billing/"}
	check(http.StatusOK, insider, billing)
	check(http.StatusNotFound, outsider, billing)
	check(http.StatusNotFound, insider, billing, "Origin: http://page.example")
	check(http.StatusNotFound, insider, "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0")
}
