package httpapi_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestPagesNeedConfiguredOriginForPublicData(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		setting        string // empty: the default
		scripts, loads bool   // whether foreignOrigin may fetch, and load an image
	}{
		{"", false, false}, {"*", true, true}, {foreignOrigin, true, true}, {"http://other.example", false, true},
	} {
		for _, strict := range []bool{false, true} {
			b := setup(t)
			switch {
			case strict:
				b = setupStrict(t).fixture
				b.declare(t, "shop", function.AnnotationCorsAllowOrigin, c.setting)
			case c.setting == "":
				b.api.CorsIsDefault = true
			default:
				b.api.Cors = validate.NewCors(c.setting)
			}
			b.handleData(true, nil)
			h := b.api.Public()
			check := func(allowed bool, peer, method string, headers ...string) {
				t.Helper()
				r := localRequest("localhost", method+" /data/sets/a", headers...)
				r.RemoteAddr = peer
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				if allowed && w.Code != http.StatusOK || !allowed && (w.Code != http.StatusForbidden || hasCORS(w)) {
					t.Errorf("%q, strict %v: %s %q: got %d %v, want allowed = %v",
						c.setting, strict, method, headers, w.Code, w.Header(), allowed)
				}
			}
			check(c.scripts, externalPeer, "GET", "Origin: "+foreignOrigin)
			check(c.scripts, externalPeer, "POST", "Origin: "+foreignOrigin, "X-Forwarded-Host: page.example")
			check(c.scripts, externalPeer, "POST", "Origin: "+foreignOrigin, navigate)
			check(c.setting == "*", externalPeer, "POST", "Origin: null")
			check(c.loads, externalPeer, "GET", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: no-cors")
			check(true, externalPeer, "POST")
			check(true, externalPeer, "GET", "Sec-Fetch-Site: cross-site", navigate)
			check(true, externalPeer, "POST", "Origin: http://localhost")
			check(true, externalPeer, "POST", "Origin: https://proxied.example", "Sec-Fetch-Site: same-origin")
			if !strict {
				check(true, proxyPeer, "POST", "Origin: http://proxied.example", "X-Forwarded-Host: proxied.example")
			}
			if w := preflight(h, "localhost", "DELETE /data/sets/a"); hasCORS(w) != c.scripts {
				t.Errorf("%q, strict %v: preflight: got %v", c.setting, strict, w.Header())
			}
		}
	}
}
