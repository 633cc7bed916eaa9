package httpapi_test

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// Behind an unlisted proxy, one log line names the missing setting. Without a proxy, nothing is logged.
func TestUntrustedProxyHeaderIsLoggedOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		peer, header string
		wantWarning  bool
	}{
		{apitest.ExternalPeer, "X-Forwarded-For: 198.51.100.1", true},
		{apitest.ExternalPeer, "X-Forwarded-Port: 443", true},
		{apitest.ExternalPeer, "X-Real-IP: 198.51.100.1", true},
		{apitest.ExternalPeer, "Forwarded: for=198.51.100.1", true},
		{apitest.ExternalPeer, "X-Mine: 1", false},
		{apitest.ProxyPeer, "X-Forwarded-For: 198.51.100.1", false},
	} {
		var log bytes.Buffer
		api := httpapi.New(httpapi.Options{
			Functions:     replica.NewSet(loadreport.NewTracker()),
			MaxBodyBytes:  1,
			FunctionTable: &apitest.FunctionTable{},
			Logger:        slog.New(slog.NewTextHandler(&log, nil)),
			AccessRules:   access.Rules{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}},
		})
		for range 3 {
			apitest.DoRequest(api.PublicHandler(), c.peer, "GET", "/function/f/", c.header, "X-Forwarded: no", "Accept: */*")
		}
		want := 0
		if c.wantWarning {
			want = 1
		}
		if got := strings.Count(log.String(), "EDGE_TRUSTED_PROXIES"); got != want ||
			c.wantWarning && !strings.Contains(log.String(), "caller=203.0.113.5") {
			t.Errorf("%s from %s: logged %d times, want %d: %s", c.header, c.peer, got, want, &log)
		}
	}
}
