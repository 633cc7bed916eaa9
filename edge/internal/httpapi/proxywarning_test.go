package httpapi_test

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/load"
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
			Functions:     replica.NewSet(load.NewTracker()),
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

func TestUntrustedLocalProxyIsReportedForOneDay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ peer, header, want string }{
		{apitest.LoopbackPeer, "X-Forwarded-For: 198.51.100.1", "127.0.0.1"},
		{apitest.LoopbackPeer, "X-Real-IP: 198.51.100.1", "127.0.0.1"},
		{apitest.LoopbackPeer, "X-Forwarded-For: 127.0.0.1", ""},
		{apitest.ExternalPeer, "X-Forwarded-For: 198.51.100.1", ""},
		{"127.0.0.2:4000", "X-Forwarded-For: 198.51.100.1", ""}, // a tunnel that has no permissions to lose
	} {
		api := httpapi.New(httpapi.Options{
			Functions:     replica.NewSet(load.NewTracker()),
			MaxBodyBytes:  1,
			FunctionTable: &apitest.FunctionTable{},
		})
		// The log's one warning is used up by another sender.
		apitest.DoRequest(api.PublicHandler(), apitest.ExternalPeer, "GET", "/function/f/", "X-Forwarded-Port: 443")
		apitest.DoRequest(api.PublicHandler(), c.peer, "GET", "/function/f/", c.header)
		if got := api.UntrustedLocalProxy(time.Now().Add(23 * time.Hour)); got != c.want {
			t.Errorf("%s from %s: UntrustedLocalProxy() after 23h = %q, want %q", c.header, c.peer, got, c.want)
		}
		if got := api.UntrustedLocalProxy(time.Now().Add(24 * time.Hour)); got != "" {
			t.Errorf("%s from %s: UntrustedLocalProxy() after 24h = %q, want none", c.header, c.peer, got)
		}
	}
}
