package statusapi_test

import (
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/published"
)

func TestRedirectToDashboardUsesPublishedPort(t *testing.T) {
	t.Parallel()
	const gateway = "172.18.0.1:4000"
	fx := newDashboardFixture(t)
	fx.API.AccessRules = access.Rules{OperatorNetworks: []netip.Prefix{netip.MustParsePrefix("172.18.0.1/32")}}
	for _, c := range []struct {
		dashboardPort                   int
		peer, host, forwarded, location string
	}{
		{30031, gateway, "localhost:30021", "", "http://localhost:30031/"},
		{30031, gateway, "[::1]:30021", "", "http://127.0.0.1:30031/"},
		{9000, gateway, "127.0.0.1", "", "http://127.0.0.1:9000/"},
		{0, gateway, "localhost:30021", "", ""},
		{30031, gateway, "nas:30021", "", ""},
		{30031, gateway, "localhost.example.com:30021", "", ""},
		{30031, gateway, "127.0.0.1:30021", "203.0.113.5", ""},
		{30031, apitest.ExternalPeer, "localhost:30021", "", ""},
	} {
		fx.home.PublishedPorts = published.Ports{5001: c.dashboardPort}
		get := func(path string) *httptest.ResponseRecorder {
			r, w := httptest.NewRequest("GET", path, nil), httptest.NewRecorder()
			r.RemoteAddr = c.peer
			r.Host = c.host
			r.Header.Set("Accept", "text/html")
			r.Header.Set("X-Forwarded-For", c.forwarded)
			fx.API.PublicHandler().ServeHTTP(w, r)
			return w
		}
		home := get("/")
		if got := home.Header().Get("Location"); got != c.location {
			t.Errorf("GET / with %+v: Location = %q, want %q", c, got, c.location)
		}
		if (home.Code == 200) != (c.location == "") {
			t.Errorf("GET / with %+v: status = %d, want 200 exactly if there is no redirect", c, home.Code)
		}
		if w := get("/live"); w.Code != 404 {
			t.Errorf("%+v: /live on the public port: got %d, want 404", c, w.Code)
		}
	}
}
