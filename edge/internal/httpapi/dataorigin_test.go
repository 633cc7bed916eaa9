package httpapi_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/route/validate"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestPagesNeedConfiguredOriginForPublicData(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		corsAllowOrigin        string // empty: the default
		mayFetch, mayLoadImage bool   // what a page of foreignOrigin may do
	}{
		{"", false, false}, {"*", true, true}, {foreignOrigin, true, true}, {"http://other.example", false, true},
	} {
		for _, strict := range []bool{false, true} {
			fx := apitest.NewFixture(t)
			switch {
			case strict:
				fx = newStrictFixture(t).Fixture
				fx.AddAnnotatedFunction(t, "shop", function.AnnotationCorsAllowOrigin, c.corsAllowOrigin)
			case c.corsAllowOrigin == "":
				fx.API.CorsIsDefault = true
			default:
				fx.API.Cors = validate.NewCors(c.corsAllowOrigin)
			}
			fx.RegisterDataRoutes(true, nil)
			h := fx.API.PublicHandler()
			check := func(allowed bool, peer, method string, headers ...string) {
				t.Helper()
				r := localRequest("localhost", method+" /data/sets/a", headers...)
				r.RemoteAddr = peer
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				if allowed && w.Code != http.StatusOK || !allowed && (w.Code != http.StatusForbidden || hasCORSHeaders(w)) {
					t.Errorf("%q, strict %v: %s %q: got %d %v, want allowed = %v",
						c.corsAllowOrigin, strict, method, headers, w.Code, w.Header(), allowed)
				}
			}
			check(c.mayFetch, apitest.ExternalPeer, "GET", "Origin: "+foreignOrigin)
			check(c.mayFetch, apitest.ExternalPeer, "POST", "Origin: "+foreignOrigin, "X-Forwarded-Host: page.example")
			check(c.mayFetch, apitest.ExternalPeer, "POST", "Origin: "+foreignOrigin, navigationHeader)
			check(c.corsAllowOrigin == "*", apitest.ExternalPeer, "POST", "Origin: null")
			check(c.mayLoadImage, apitest.ExternalPeer, "GET", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: no-cors")
			check(true, apitest.ExternalPeer, "POST")
			check(true, apitest.ExternalPeer, "GET", "Sec-Fetch-Site: cross-site", navigationHeader)
			check(true, apitest.ExternalPeer, "POST", "Origin: http://localhost")
			check(true, apitest.ExternalPeer, "POST", "Origin: https://proxied.example", "Sec-Fetch-Site: same-origin")
			if !strict {
				check(true, apitest.ProxyPeer, "POST", "Origin: http://proxied.example", "X-Forwarded-Host: proxied.example")
			}
			if w := sendPreflight(h, "localhost", "DELETE /data/sets/a"); hasCORSHeaders(w) != c.mayFetch {
				t.Errorf("%q, strict %v: preflight: got %v", c.corsAllowOrigin, strict, w.Header())
			}
		}
	}
}
