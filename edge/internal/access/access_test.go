package access_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
)

func TestInternalCallerByAddress(t *testing.T) {
	t.Parallel()
	rules := access.Rules{
		TrustedProxies: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/28"), netip.MustParsePrefix("2001:db8::1/128")},
		InternalNetworks: []netip.Prefix{
			netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128"), netip.MustParsePrefix("10.0.0.1/32"),
		},
	}
	for _, c := range []struct {
		name, peer string
		forwarded  []string
		internal   bool
		addr       string
	}{
		{"an address of the network", "10.0.0.1:4000", nil, true, "10.0.0.1"},
		{"the same as mapped IPv6", "[::ffff:10.0.0.1]:4000", nil, true, "10.0.0.1"},
		{"not a substring", "10.0.0.12:4000", nil, false, "10.0.0.12"},
		{"not a substring either", "110.0.0.1:4000", nil, false, "110.0.0.1"},
		{"configured network", "127.0.0.9:1", nil, true, "127.0.0.9"},
		{"IPv6 loopback", "[::1]:1", nil, true, "::1"},
		{"outside", "203.0.113.5:1", nil, false, "203.0.113.5"},
		{"forged by an external caller", "203.0.113.5:1", []string{"10.0.0.1"}, false, "203.0.113.5"},
		{"a proxy forwards for a replica", "192.0.2.1:1", []string{"10.0.0.1"}, true, "10.0.0.1"},
		{"a proxy forwards a forged header", "192.0.2.1:1", []string{"10.0.0.1, 203.0.113.5"}, false, "203.0.113.5"},
		{"forged in a line of its own", "192.0.2.1:1", []string{"10.0.0.1", "203.0.113.5"}, false, "203.0.113.5"},
		{"two proxies", "192.0.2.1:1", []string{"203.0.113.5, 10.0.0.1, 192.0.2.2"}, true, "10.0.0.1"},
		{"two proxies in two lines", "192.0.2.1:1", []string{"10.0.0.1", "192.0.2.2"}, true, "10.0.0.1"},
		{"proxies only", "192.0.2.1:1", []string{"192.0.2.3,192.0.2.2"}, false, "192.0.2.3"},
		{"a proxy for itself", "192.0.2.1:1", nil, false, "192.0.2.1"},
		{"empty items", "192.0.2.1:1", []string{" , 10.0.0.1 , "}, true, "10.0.0.1"},
		{"with port", "192.0.2.1:1", []string{"10.0.0.1:8080"}, true, "10.0.0.1"},
		{"bracketed", "[2001:db8::1]:1", []string{"[::1]"}, true, "::1"},
		{"bracketed with port", "[2001:db8::1]:1", []string{"[::1]:99"}, true, "::1"},
		{"an invalid address ends the chain", "192.0.2.1:1", []string{"10.0.0.1, unknown"}, false, "invalid IP"},
		{"no peer", "@", nil, false, "invalid IP"},
		{"zone", "[fe80::1%eth0]:1", nil, false, "fe80::1"},
	} {
		caller := rules.Identify(access.Request{Peer: access.ParsePeer(c.peer), ForwardedFor: c.forwarded, Host: "e"})
		if got := caller.Internal; got != c.internal || caller.Addr.String() != c.addr {
			t.Errorf("%s: internal %v as %v, want %v as %s", c.name, got, caller.Addr, c.internal, c.addr)
		}
	}
	if (access.Rules{}).Identify(access.Request{
		Peer: access.ParsePeer("127.0.0.1:1"), ForwardedFor: []string{"10.0.0.1"},
	}).Internal {
		t.Error("loopback is internal without being configured")
	}
}

// Any page can send requests from the browser's address, and any host name can be pointed at it. The headers
// that browsers send are specified in the W3C's "Fetch Metadata Request Headers" and in the Fetch standard
// ("append a request Origin header").
func TestWebPagesGetNoPermissions(t *testing.T) {
	t.Parallel()
	loopback := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	local := access.Rules{InternalNetworks: loopback, OperatorsOnPublic: true, OwnHosts: []string{"faas.example.com"}}
	office := access.Rules{
		InternalNetworks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, OwnHosts: []string{"faas.example.com"},
	}
	const browser = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/149.0.0.0 Safari/537.36"
	cluster := access.Rules{OperatorNetworks: []netip.Prefix{netip.MustParsePrefix("172.18.0.1/32")}}
	const internal, operator, both, neither = "internal", "operator", "internal operator", ""
	for _, c := range []struct {
		name               string
		rules              access.Rules
		peer               string
		onInternal         bool
		host, site, origin string
		want               string
		agent              string
	}{
		{"curl", local, "127.0.0.1", false, "127.0.0.1:30021", "", "", both, ""},
		{"the address bar", local, "127.0.0.1", false, "localhost:30021", "none", "", both, ""},
		{"a page of another site", local, "127.0.0.1", false, "127.0.0.1:30021", "cross-site", "", neither, ""},
		{"a page of another port", local, "127.0.0.1", false, "127.0.0.1:30021", "same-site", "", neither, ""},
		{"a page of a function", local, "127.0.0.1", false, "127.0.0.1:30021", "same-origin", "", neither, ""},
		{"a form of a page, in an old browser", local, "127.0.0.1", false, "127.0.0.1:30021", "", "https://evil.example",
			neither, ""},
		{"a sandboxed page", local, "127.0.0.1", true, "127.0.0.1:5001", "", "null", neither, ""},
		{"a rebound name", local, "127.0.0.1", false, "evil.example:30021", "", "", neither, ""},
		{"a rebound name that looks like ours", local, "127.0.0.1", false, "localhost.evil.example", "", "", neither, ""},
		{"a name below localhost", local, "127.0.0.1", false, "wp.localhost:30021", "", "", both, ""},
		{"a name of ours", local, "127.0.0.1", false, "FaaS.example.com.", "", "", both, ""},
		{"a single label", local, "127.0.0.1", false, "edge:5000", "", "", both, ""},
		{"a name in the cluster", local, "127.0.0.1", false, "slimfaas.slimfaas-system.svc.cluster.local", "", "", both, ""},
		{"IPv6", access.Rules{}, "::1", true, "[::1]:5001", "", "", both, ""},
		{"no Host at all", local, "127.0.0.1", false, "", "", "", both, ""},
		{"our own page on the internal listener", local, "127.0.0.1", true, "127.0.0.1:5001", "same-origin",
			"http://127.0.0.1:5001", both, ""},
		{"a port-forward", cluster, "127.0.0.1", true, "localhost:5001", "", "", both, ""},
		{"a port-forward, and a page", cluster, "127.0.0.1", true, "localhost:5001", "cross-site", "", neither, ""},
		{"a pod beside it on the public listener", cluster, "127.0.0.1", false, "localhost:5000", "", "", neither, ""},
		{"the host of a container", cluster, "172.18.0.1", true, "127.0.0.1:5001", "", "", operator, ""},
		{"the host of a container on the public listener", cluster, "172.18.0.1", false, "127.0.0.1:5000", "", "",
			neither, ""},
		{"a network on the public listener", access.Rules{InternalNetworks: loopback}, "127.0.0.1", false, "e", "", "",
			internal, ""},
		{"a browser without fetch metadata", office, "10.0.0.7", false, "10.0.0.5:30021", "", "", neither, browser},
		{"PowerShell", office, "10.0.0.7", false, "10.0.0.5:30021", "", "", internal,
			"Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1"},
		{"the address bar, by TLS", office, "10.0.0.7", false, "faas.example.com", "none", "", internal, browser},
		{"an operator's browser", cluster, "172.18.0.1", true, "172.18.0.2:5001", "", "", operator, browser},
	} {
		caller := c.rules.Identify(access.Request{
			Peer: netip.MustParseAddr(c.peer), Host: c.host, FetchSite: c.site, Origin: c.origin, UserAgent: c.agent,
			OnInternalListener: c.onInternal,
		})
		got := strings.TrimSpace(
			map[bool]string{true: internal}[caller.Internal] + " " + map[bool]string{true: operator}[caller.Operator])
		if got != c.want {
			t.Errorf("%s is %q, want %q", c.name, got, c.want)
		}
	}
}

// On a laptop, replicas share the browser's address, so a DNS rebinding attack must not gain a replica's
// permissions.
func TestLoopbackWithForeignHostCountsAsWebPage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		peer, host string
		page       bool
	}{
		{"127.0.0.1", "evil.example:30021", true},
		{"::1", "evil.example", true},
		{"127.0.0.1", "localhost:30021", false},
		{"10.244.1.7", "faas.example.com", false}, // a replica that calls through an ingress
	} {
		if got := (access.Rules{}).Identify(access.Request{
			Peer: netip.MustParseAddr(c.peer), Host: c.host,
		}).FromWebPage; got != c.page {
			t.Errorf("%s as %s counts as a page: %v, want %v", c.peer, c.host, got, c.page)
		}
	}
}

// FuzzCaller checks that a caller cannot change its identity with X-Forwarded-For. Behind trusted proxies,
// the caller is the address that they appended, whatever precedes it.
func FuzzCaller(f *testing.F) {
	for _, s := range [][2]string{
		{"10.0.0.1", "203.0.113.5"}, {"unknown", "192.0.2.2,,"}, {"[::1]:99", "::ffff:10.0.0.1"},
		{"fe80::1%a,b", "\"10.0.0.1\""}, {"", " "},
	} {
		f.Add(s[0], s[1])
	}
	rules := access.Rules{
		TrustedProxies:   []netip.Prefix{netip.MustParsePrefix("192.0.2.0/28")},
		InternalNetworks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
	}
	f.Fuzz(func(t *testing.T, forged, claimed string) {
		direct := rules.Identify(access.Request{
			Peer: access.ParsePeer("203.0.113.5:1"), ForwardedFor: []string{forged, claimed},
		})
		if direct.ViaProxy || direct.Internal || direct.Addr.String() != "203.0.113.5" {
			t.Errorf("%q, %q: direct caller: %+v", forged, claimed, direct)
		}
		// The proxy appends its peer's address to the header that it received.
		proxied := rules.Identify(access.Request{
			Peer: access.ParsePeer("192.0.2.1:1"), ForwardedFor: []string{forged, claimed + ", 203.0.113.6"},
		})
		if !proxied.ViaProxy || proxied.Internal || proxied.Addr.String() != "203.0.113.6" {
			t.Errorf("%q, %q: behind one proxy: %+v", forged, claimed, proxied)
		}
		// Two proxies: the external caller connects to the first, which connects to the second.
		chain := rules.Identify(access.Request{
			Peer: access.ParsePeer("192.0.2.1:1"), ForwardedFor: []string{forged, claimed + ",203.0.113.6,192.0.2.3"},
		})
		if chain.Internal || chain.Addr.String() != "203.0.113.6" {
			t.Errorf("%q, %q: behind two proxies: %+v", forged, claimed, chain)
		}
	})
}

func TestBrowserGetsNoPermissionsAtLoopbackAliases(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"0.0.0.0:30031", "[::]:30031", "[::ffff:7f00:1]:30031"} {
		for agent, permitted := range map[string]bool{"Mozilla/5.0": false, "curl/8": true} {
			request := access.Request{
				Peer: access.ParsePeer("127.0.0.1:1"), Host: host, UserAgent: agent, OnInternalListener: true,
			}
			if c := (access.Rules{}).Identify(request); c.Operator != permitted || c.Internal != permitted {
				t.Errorf("%s at %s: %+v", agent, host, c)
			}
		}
	}
}
