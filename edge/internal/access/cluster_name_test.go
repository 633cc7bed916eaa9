package access

import (
	"net/netip"
	"testing"
)

func TestLookalikeServiceNameGivesBrowsersNoPermissions(t *testing.T) {
	rules := Rules{
		OperatorNetworks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("127.0.0.6/32")},
		EdgeHostNames:    []string{"edge.svc.corp.example"},
	}
	for _, c := range []struct {
		peer, host, userAgent string
		wantOperator          bool
	}{
		{"127.0.0.1", "a.svc.example.org:30031", "Mozilla/5.0", false},
		{"::1", "a.svc.example.org", "set by the page", false},
		{"10.0.0.7", "a.svc.example.org", "Mozilla/5.0", false},
		{"10.0.0.7", "slimfaas.ns.svc.example.org", "curl/8", true},
		{"127.0.0.6", "slimfaas.ns.svc.example.org", "curl/8", true},
		{"127.0.0.1", "slimfaas.ns.svc.cluster.local", "Mozilla/5.0", true},
		{"127.0.0.1", "edge.svc.corp.example", "Mozilla/5.0", true},
	} {
		got := rules.Identify(Request{
			PeerAddr:       netip.MustParseAddr(c.peer),
			OnInternalPort: true,
			Host:           c.host,
			UserAgent:      c.userAgent,
		})
		if got.IsOperator() != c.wantOperator {
			t.Errorf("%s from %s as %q: operator is %t, want %t", c.host, c.peer, c.userAgent, got.IsOperator(), c.wantOperator)
		}
	}
}
