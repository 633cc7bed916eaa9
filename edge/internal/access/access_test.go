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
			netip.MustParsePrefix("fd00::1/128"),
		},
	}
	for _, c := range []struct {
		name, peer   string
		forwardedFor []string
		internal     bool
		wantAddr     string
	}{
		{"address in an internal network", "10.0.0.1:4000", nil, true, "10.0.0.1"},
		{"internal address as IPv4-mapped IPv6", "[::ffff:10.0.0.1]:4000", nil, true, "10.0.0.1"},
		{"address that starts with an internal address", "10.0.0.12:4000", nil, false, "10.0.0.12"},
		{"address that ends with an internal address", "110.0.0.1:4000", nil, false, "110.0.0.1"},
		{"loopback range configured as internal", "127.0.0.9:1", nil, true, "127.0.0.9"},
		{"IPv6 loopback", "[::1]:1", nil, true, "::1"},
		{"external address", "203.0.113.5:1", nil, false, "203.0.113.5"},
		{"X-Forwarded-For from an untrusted peer", "203.0.113.5:1", []string{"10.0.0.1"}, false, "203.0.113.5"},
		{"trusted proxy forwards an internal caller", "192.0.2.1:1", []string{"10.0.0.1"}, true, "10.0.0.1"},
		{"trusted proxy appends to a forged header", "192.0.2.1:1", []string{"10.0.0.1, 203.0.113.5"}, false, "203.0.113.5"},
		{"forged address in a separate header line", "192.0.2.1:1", []string{"10.0.0.1", "203.0.113.5"}, false,
			"203.0.113.5"},
		{"two proxies", "192.0.2.1:1", []string{"203.0.113.5, 10.0.0.1, 192.0.2.2"}, true, "10.0.0.1"},
		{"two proxies in two lines", "192.0.2.1:1", []string{"10.0.0.1", "192.0.2.2"}, true, "10.0.0.1"},
		{"only trusted proxies in the chain", "192.0.2.1:1", []string{"192.0.2.3,192.0.2.2"}, false, "192.0.2.3"},
		{"trusted proxy without X-Forwarded-For", "192.0.2.1:1", nil, false, "192.0.2.1"},
		{"empty list entries", "192.0.2.1:1", []string{" , 10.0.0.1 , "}, true, "10.0.0.1"},
		{"forwarded address with port", "192.0.2.1:1", []string{"10.0.0.1:8080"}, true, "10.0.0.1"},
		{"IPv6 in brackets", "[2001:db8::1]:1", []string{"[fd00::1]"}, true, "fd00::1"},
		{"IPv6 in brackets with port", "[2001:db8::1]:1", []string{"[fd00::1]:99"}, true, "fd00::1"},
		{"loopback of a proxy's own machine", "192.0.2.1:1", []string{"127.0.0.1"}, false, "127.0.0.1"},
		{"an invalid address ends the chain", "192.0.2.1:1", []string{"10.0.0.1, unknown"}, false, "invalid IP"},
		{"peer without an IP address", "@", nil, false, "invalid IP"},
		{"IPv6 zone is removed", "[fe80::1%eth0]:1", nil, false, "fe80::1"},
	} {
		caller := rules.Identify(access.Request{PeerAddr: access.ParsePeer(c.peer), ForwardedFor: c.forwardedFor, Host: "e"})
		if got := caller.IsInternal(); got != c.internal {
			t.Errorf("%s: IsInternal() = %t, want %t", c.name, got, c.internal)
		}
		if caller.Addr.String() != c.wantAddr {
			t.Errorf("%s: Addr = %v, want %s", c.name, caller.Addr, c.wantAddr)
		}
	}
	if (access.Rules{}).Identify(access.Request{
		PeerAddr:     access.ParsePeer("127.0.0.1:1"),
		ForwardedFor: []string{"10.0.0.1"},
	}).IsInternal() {
		t.Error("IsInternal() of loopback without any configuration = true, want false")
	}
}

// Any page can send requests from the browser's address, and any host name can be pointed at it. The headers
// that browsers send are specified in the W3C's "Fetch Metadata Request Headers" and in the Fetch standard
// ("append a request Origin header").
func TestWebPagesGetNoPermissions(t *testing.T) {
	t.Parallel()
	loopback := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	laptopRules := access.Rules{
		InternalNetworks:  loopback,
		OperatorsOnPublic: true,
		EdgeHostNames:     []string{"faas.example.com"},
	}
	officeRules := access.Rules{
		InternalNetworks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
		EdgeHostNames:    []string{"faas.example.com"},
	}
	const browserAgent = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, " +
		"like Gecko) Chrome/149.0.0.0 Safari/537.36"
	clusterRules := access.Rules{OperatorNetworks: []netip.Prefix{netip.MustParsePrefix("172.18.0.1/32")}}
	localRules := access.Rules{IsLocalStack: true, OperatorsOnPublic: true}
	const internal, operator, both, neither = "internal", "operator", "internal operator", ""
	for _, c := range []struct {
		name                    string
		rules                   access.Rules
		peer                    string
		onInternalPort          bool
		host, fetchSite, origin string
		want                    string
		userAgent               string
	}{
		{"curl", laptopRules, "127.0.0.1", false, "127.0.0.1:30021", "", "", both, ""},
		{"URL typed into the address bar", laptopRules, "127.0.0.1", false, "localhost:30021", "none", "", both, ""},
		{"cross-site page", laptopRules, "127.0.0.1", false, "127.0.0.1:30021", "cross-site", "", neither, ""},
		{"same-site page on another port", laptopRules, "127.0.0.1", false, "127.0.0.1:30021", "same-site", "", neither, ""},
		{"same-origin page on the public port", laptopRules, "127.0.0.1", false, "127.0.0.1:30021", "same-origin", "",
			neither, ""},
		{"foreign Origin without Sec-Fetch-Site", laptopRules, "127.0.0.1", false, "127.0.0.1:30021", "",
			"https://evil.example",
			neither, ""},
		{"a sandboxed page", laptopRules, "127.0.0.1", true, "127.0.0.1:5001", "", "null", neither, ""},
		{"foreign host name (DNS rebinding)", laptopRules, "127.0.0.1", false, "evil.example:30021", "", "", neither, ""},
		{"foreign host name starting with localhost", laptopRules, "127.0.0.1", false, "localhost.evil.example", "", "",
			neither, ""},
		{"subdomain of localhost", laptopRules, "127.0.0.1", false, "wp.localhost:30021", "", "", both, ""},
		{"configured edge host name", laptopRules, "127.0.0.1", false, "FaaS.example.com.", "", "", both, ""},
		{"host name without dots", laptopRules, "127.0.0.1", false, "edge:5000", "", "", both, ""},
		{"Kubernetes Service name", laptopRules, "127.0.0.1", false, "slimfaas.slimfaas-system.svc.cluster.local", "",
			"", both, ""},
		{"IPv6", access.Rules{}, "::1", true, "[::1]:5001", "", "", both, ""},
		{"no Host at all", laptopRules, "127.0.0.1", false, "", "", "", both, ""},
		{"dashboard page on the internal port", laptopRules, "127.0.0.1", true, "127.0.0.1:5001", "same-origin",
			"http://127.0.0.1:5001", both, ""},
		{"kubectl port-forward", clusterRules, "127.0.0.1", true, "localhost:5001", "", "", both, ""},
		{"cross-site page through a port-forward", clusterRules, "127.0.0.1", true, "localhost:5001", "cross-site", "",
			neither, ""},
		{"loopback peer (sidecar) on the public port", clusterRules, "127.0.0.1", false, "localhost:5000", "", "",
			neither, ""},
		{"sidecar on the internal port", clusterRules, "127.0.0.6", true, "localhost:5001", "", "", neither, ""},
		{"local stack's public port", localRules, "127.0.0.1", false, "localhost:30021", "", "", neither, ""},
		{"local stack's internal port", localRules, "127.0.0.1", true, "localhost:30031", "", "", both, ""},
		{"operator network on the internal port", clusterRules, "172.18.0.1", true, "127.0.0.1:5001", "", "",
			operator, ""},
		{"operator network on the public port", clusterRules, "172.18.0.1", false, "127.0.0.1:5000", "", "",
			neither, ""},
		{"internal network without OperatorsOnPublic", access.Rules{InternalNetworks: loopback}, "127.0.0.1",
			false, "e", "", "",
			internal, ""},
		{"browser without Sec-Fetch-Site", officeRules, "10.0.0.7", false, "10.0.0.5:30021", "", "", neither, browserAgent},
		{"PowerShell", officeRules, "10.0.0.7", false, "10.0.0.5:30021", "", "", internal,
			"Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1"},
		{"URL typed into the address bar, over TLS", officeRules, "10.0.0.7", false, "faas.example.com", "none", "",
			internal, browserAgent},
		{"an operator's browser", clusterRules, "172.18.0.1", true, "172.18.0.2:5001", "", "", operator, browserAgent},
	} {
		caller := c.rules.Identify(access.Request{
			PeerAddr:       netip.MustParseAddr(c.peer),
			Host:           c.host,
			FetchSite:      c.fetchSite,
			Origin:         c.origin,
			UserAgent:      c.userAgent,
			OnInternalPort: c.onInternalPort,
		})
		got := strings.TrimSpace(
			map[bool]string{true: internal}[caller.IsInternal()] + " " + map[bool]string{true: operator}[caller.IsOperator()])
		if got != c.want {
			t.Errorf("%s is %q, want %q", c.name, got, c.want)
		}
	}
}

// A stack's port, and a connection of one of its processes, make a program internal, but nothing that it relays for a
// web page or another machine.
func TestLocalProgramsAreInternalButNoOperators(t *testing.T) {
	t.Parallel()
	rules := access.Rules{IsLocalStack: true, OperatorsOnPublic: true}
	for name, c := range map[string]struct {
		change       func(*access.Request)
		wantInternal bool
	}{
		"program":          {func(*access.Request) {}, true},
		"local caller":     {func(r *access.Request) { r.ForwardedFor = []string{"127.0.0.1"} }, true},
		"other machine":    {func(r *access.Request) { r.ForwardedFor = []string{"203.0.113.7"} }, false},
		"web page":         {func(r *access.Request) { r.FetchSite = "cross-site" }, false},
		"foreign host":     {func(r *access.Request) { r.Host = "evil.example:30021" }, false},
		"another loopback": {func(r *access.Request) { r.PeerAddr = netip.MustParseAddr("127.0.0.2") }, false},
	} {
		for _, onStackPort := range []bool{true, false} {
			request := access.Request{PeerAddr: netip.MustParseAddr("127.0.0.1"), Host: "localhost", OnStackPort: onStackPort}
			c.change(&request)
			p := access.NewPrincipal(rules.Identify(request), access.Keys{}, access.Settings{}, nil)
			if !onStackPort {
				p.TrustLocalProcess()
			}
			if p.IsInternal() != c.wantInternal || p.IsOperator() {
				t.Errorf("%s, on the stack's port %t: internal, operator = %t, %t, want %t, false",
					name, onStackPort, p.IsInternal(), p.IsOperator(), c.wantInternal)
			}
		}
	}
}

func TestForwardedCallOfReplicaPassesNoPrivateRule(t *testing.T) {
	t.Parallel()
	e := startEdge(t, "")
	api, _ := e.Functions.Get("api")
	replica, proxy := addressesOf(replicaHost)[0], addressesOf(proxyHost)[0]
	loopback := netip.MustParseAddr("127.0.0.1")
	trustsProxy := access.Rules{TrustedProxies: networksOf(proxyHost)}
	for name, c := range map[string]struct {
		rules                       access.Rules
		peer                        netip.Addr
		forwardedFor                []string
		keys                        access.Keys
		onStackPort, isLocalProcess bool
		want                        access.Decision
	}{
		"an own call through a trusted proxy": {
			rules: trustsProxy, peer: proxy, forwardedFor: []string{replica.String()}, want: access.Allow,
		},
		"a forwarded call through a trusted proxy": {
			rules: trustsProxy, peer: proxy, forwardedFor: []string{"203.0.113.7, " + replica.String()},
		},
		"a replica in an internal network": {
			rules: access.Rules{InternalNetworks: networksOf(replicaHost)},
			peer:  replica, forwardedFor: []string{"203.0.113.7"},
		},
		"a replica with an operator key": {
			peer: replica, forwardedFor: []string{"203.0.113.7"}, keys: access.Keys{IsOperator: true}, want: access.Allow,
		},
		"an own call at SLIMFAAS_URL": {peer: loopback, onStackPort: true, want: access.Allow},
		// The visitors of a tunnel have a loopback address.
		"a forwarded call at SLIMFAAS_URL":    {peer: loopback, forwardedFor: []string{"127.0.0.1"}, onStackPort: true},
		"a forwarded call of a local process": {peer: loopback, forwardedFor: []string{"127.0.0.1"}, isLocalProcess: true},
	} {
		caller := c.rules.Identify(access.Request{PeerAddr: c.peer, ForwardedFor: c.forwardedFor, OnStackPort: c.onStackPort})
		p := access.NewPrincipal(caller, c.keys, access.Settings{}, e.Functions)
		if c.isLocalProcess {
			p.TrustLocalProcess()
		}
		if got := access.Decide(&p, access.Call, access.Resource{Function: api, Path: "/admin"}); got != c.want {
			t.Errorf("%s: Decide() for a private path = %v, want %v", name, got, c.want)
		}
	}
}

func TestStackPortServesAPagesCallAtAnotherAddress(t *testing.T) {
	t.Parallel()
	e := startEdge(t, "")
	for _, c := range []struct {
		function, path, host string
		onStackPort          bool
		want                 access.Decision
	}{
		{"shop", "/x", "127.0.0.1:31000", true, access.Allow},
		{"shop", "/x", "127.0.0.1:30021", false, access.DenyOtherAddress},
		{"shop", "/x", "rebound.example:31000", true, access.DenyOtherAddress},
		{"shop", "/admin", "127.0.0.1:31000", true, access.Deny},
		{"vault", "/x", "127.0.0.1:31000", true, access.Deny},
		{"keyed", "/x", "127.0.0.1:31000", true, access.DenyNoKey},
	} {
		caller := access.Rules{IsLocalStack: true}.Identify(access.Request{
			PeerAddr:     netip.MustParseAddr("127.0.0.1"),
			ForwardedFor: []string{"127.0.0.1"},
			Host:         c.host,
			FetchSite:    "same-origin",
			Origin:       "http://web.localhost:30021",
			OnStackPort:  c.onStackPort,
		})
		p := access.NewPrincipal(caller, access.Keys{}, access.Settings{}, e.Functions)
		f, _ := e.Functions.Get(c.function)
		if got := access.Decide(&p, access.Call, access.Resource{Function: f, Path: c.path, BypassesOwnAddress: true}); got != c.want {
			t.Errorf("Decide() for %s%s at %s = %v, want %v", c.function, c.path, c.host, got, c.want)
		}
	}
}

func TestTCPPortsAdmitThisMachineOnlyInLocalStack(t *testing.T) {
	t.Parallel()
	for _, isLocalStack := range []bool{false, true} {
		client := access.Rules{IsLocalStack: isLocalStack}.TCPPrincipal(netip.MustParseAddr("127.0.0.1"), nil)
		if got := client.May(access.Connect); got != isLocalStack {
			t.Errorf("May(Connect) with IsLocalStack %t = %t, want the same", isLocalStack, got)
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
	f.Fuzz(func(t *testing.T, firstLine, secondLine string) {
		checkExternal := func(who string, caller access.Caller, wantAddr string) {
			t.Helper()
			if caller.IsInternal() {
				t.Errorf("%q, %q: IsInternal() %s = true, want false", firstLine, secondLine, who)
			}
			if caller.Addr.String() != wantAddr {
				t.Errorf("%q, %q: Addr %s = %v, want %s", firstLine, secondLine, who, caller.Addr, wantAddr)
			}
		}
		direct := rules.Identify(access.Request{
			PeerAddr:     access.ParsePeer("203.0.113.5:1"),
			ForwardedFor: []string{firstLine, secondLine},
		})
		if direct.ViaTrustedProxy {
			t.Errorf("%q, %q: ViaTrustedProxy of a direct caller = true, want false", firstLine, secondLine)
		}
		checkExternal("of a direct caller", direct, "203.0.113.5")
		// The proxy appends its peer's address to the header that it received.
		proxied := rules.Identify(access.Request{
			PeerAddr:     access.ParsePeer("192.0.2.1:1"),
			ForwardedFor: []string{firstLine, secondLine + ", 203.0.113.6"},
		})
		if !proxied.ViaTrustedProxy {
			t.Errorf("%q, %q: ViaTrustedProxy behind one proxy = false, want true", firstLine, secondLine)
		}
		checkExternal("behind one proxy", proxied, "203.0.113.6")
		// Two proxies: the external caller connects to the first, which connects to the second.
		chain := rules.Identify(access.Request{
			PeerAddr:     access.ParsePeer("192.0.2.1:1"),
			ForwardedFor: []string{firstLine, secondLine + ",203.0.113.6,192.0.2.3"},
		})
		checkExternal("behind two proxies", chain, "203.0.113.6")
	})
}

func TestBrowserGetsNoPermissionsAtLoopbackAliases(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"0.0.0.0:30031", "[::]:30031", "[::ffff:7f00:1]:30031"} {
		for agent, wantPermissions := range map[string]bool{"Mozilla/5.0": false, "curl/8": true} {
			request := access.Request{
				PeerAddr:       access.ParsePeer("127.0.0.1:1"),
				Host:           host,
				UserAgent:      agent,
				OnInternalPort: true,
			}
			c := (access.Rules{}).Identify(request)
			if got := c.IsOperator(); got != wantPermissions {
				t.Errorf("IsOperator() for %s at %s = %t, want %t", agent, host, got, wantPermissions)
			}
			if got := c.IsInternal(); got != wantPermissions {
				t.Errorf("IsInternal() for %s at %s = %t, want %t", agent, host, got, wantPermissions)
			}
		}
	}
}
