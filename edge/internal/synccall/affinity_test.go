package synccall

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Browsers send a cookie only for URLs below its path, so the path must be the one that the browser sees.
func TestAffinityCookiePathIncludesProxyPrefix(t *testing.T) {
	t.Parallel()
	functions := replica.NewSet(loadreport.NewTracker())
	functions.Apply(&wire.FunctionRecord{
		Name: "web",
		Replicas: []*wire.Replica{
			{Name: "web-0", Host: "127.0.0.1", Ports: []uint32{1}, State: wire.ReplicaState_REPLICA_STATE_READY},
		},
	}, &function.Specification{})
	f, _ := functions.Get("web")
	for _, c := range []struct {
		viaTrustedProxy bool
		want            string
	}{{true, "/apps/function/web"}, {false, "/function/web"}} {
		r := httptest.NewRequest(http.MethodGet, "/function/web/x", nil)
		r.Header.Set("X-Forwarded-Prefix", "/apps")
		info := &httpapi.RequestInfo{
			Route:    route.Parse(r.RequestURI),
			Function: f,
			Caller:   access.Principal{Caller: access.Caller{ViaTrustedProxy: c.viaTrustedProxy}},
		}
		response := http.Header{}
		(&affinity{mode: "cookie", cookieName: affinityCookieName(r, info)}).responseHook(r, info)(f.Replicas()[0], response)
		cookies := (&http.Response{Header: response}).Cookies()
		if len(cookies) != 1 || cookies[0].Path != c.want {
			t.Errorf("by a trusted proxy %v: %v, want the path %s", c.viaTrustedProxy, response, c.want)
		}
	}
}

func TestFunctionsUnderOneHostHaveTheirOwnAffinityCookies(t *testing.T) {
	t.Parallel()
	functions := replica.NewSet(loadreport.NewTracker())
	for _, c := range []struct{ name, host, want string }{
		{"web", "shop.example.com", "slimfaas-replica"},
		{"api", "shop.example.com/api", "slimfaas-replica-api"},
		{"by-port", "", "slimfaas-replica-by-port"},
	} {
		spec, _ := function.Parse(c.name, map[string]string{function.AnnotationHost: c.host})
		functions.Apply(&wire.FunctionRecord{Name: c.name}, &spec)
		f, _ := functions.Get(c.name)
		info := &httpapi.RequestInfo{Route: route.ParseForHost(c.name, "/api"), Function: f}
		r := httptest.NewRequest(http.MethodGet, "http://shop.example.com/api", nil)
		if got := affinityCookieName(r, info); got != c.want {
			t.Errorf("%s uses the cookie %s, want %s", c.name, got, c.want)
		}
	}
}
