package app

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A pod network in EDGE_TRUSTED_PROXIES lets every function impersonate any caller, which deserves one
// warning.
func TestReplicaInTrustedProxiesIsLoggedOnce(t *testing.T) {
	t.Parallel()
	newRecord := func(name, host string) *wire.FunctionRecord {
		return &wire.FunctionRecord{Name: name, Replicas: []*wire.Replica{{Name: name + "-1", Host: host}}}
	}
	for _, c := range []struct {
		name    string
		proxies []string
		records []*wire.FunctionRecord
		want    string // expected in the log line; empty if nothing is logged
	}{
		{"pod network listed as trusted proxies", []string{"10.0.0.0/8"}, []*wire.FunctionRecord{
			newRecord("asleep", ""), newRecord("shop", "10.244.1.7"), newRecord("shop", "10.244.1.8"),
		}, "fn=shop"},
		{"only the proxy's address is listed",
			[]string{"10.244.1.6/32"}, []*wire.FunctionRecord{newRecord("shop", "10.244.1.7")}, ""},
		{"proxy and replica share loopback",
			[]string{"127.0.0.1/32"}, []*wire.FunctionRecord{newRecord("shop", "127.0.0.1")}, ""},
		{"no proxy", nil, []*wire.FunctionRecord{newRecord("shop", "10.244.1.7")}, ""},
	} {
		var out bytes.Buffer
		var rules access.Rules
		for _, proxy := range c.proxies {
			rules.TrustedProxies = append(rules.TrustedProxies, netip.MustParsePrefix(proxy))
		}
		warner := proxyOverlapWarner{rules: rules, log: slog.New(slog.NewTextHandler(&out, nil))}
		for _, record := range c.records {
			warner.warnIfReplicaIsProxy(record)
		}
		lines := strings.Count(out.String(), "\n")
		if c.want == "" && lines != 0 || c.want != "" && (lines != 1 || !strings.Contains(out.String(), c.want)) {
			t.Errorf("%s: logged %q, want a line with %q", c.name, out.String(), c.want)
		}
	}
}
