package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/edge/internal/route/reservedhosts"
)

func TestOwnRoutesByHost(t *testing.T) {
	t.Parallel()
	for i, mode := range []string{"default", "reject unknown", "not loaded"} {
		e := edgetest.Start(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
			o.AccessRules.EdgeHostNames = []string{"own.pages.test", "edge.ns.svc.corp.test"}
			o.RejectUnknownHosts = mode == "reject unknown"
			o.ReservedHosts = reservedhosts.New()
			if mode != "not loaded" {
				o.ReservedHosts.Replace([]string{"wiki.test", "*.pages.test"})
			}
		}})
		e.API.Handle(route.Home, func(http.ResponseWriter, *http.Request, *httpapi.RequestInfo) {})
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // as in the event loop, no check may wait
		own, reserved, unknown := [3]int{200, 200, 200}, [3]int{404, 404, 503}, [3]int{200, 404, 503}
		for host, want := range map[string][3]int{
			"slimfaas:5000": own, "10.0.0.1": own, "[::1]:5000": own, "own.pages.test": own, "edge.ns.svc": own,
			"edge.ns.svc.cluster.local": own, "edge.ns.svc.corp.test": own,
			"wiki.test": reserved, "Wiki.Test.:443": reserved, "a.b.pages.test": reserved,
			"pages.test": unknown, "a.wiki.test": unknown, "mywiki.test": unknown,
			"a.svc.example.test": {200, 404, 200}, "a.svc.pages.test": {404, 404, 200},
		} {
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
			r.Host = host
			w := httptest.NewRecorder()
			e.API.PublicHandler().ServeHTTP(w, r)
			if w.Code != want[i] {
				t.Errorf("%s, %s: %d, want %d", mode, host, w.Code, want[i])
			}

			r.Method = http.MethodOptions
			r.Header = http.Header{"Origin": {"https://page.test"}, "Access-Control-Request-Method": {"GET"}}
			w = httptest.NewRecorder()
			e.API.PublicHandler().ServeHTTP(w, r)
			if want[i] != 200 && w.Code != want[i] {
				t.Errorf("%s, preflight to %s: %d, want %d", mode, host, w.Code, want[i])
			}
		}
	}
}
