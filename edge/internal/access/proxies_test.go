package access_test

import (
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
)

// resolvedTo is a proxy's name with the addresses of some callers.
type resolvedTo []byte

func (hosts resolvedTo) Contains(addr netip.Addr) bool {
	return addr.Is4() && slices.Contains(hosts, addr.As4()[3])
}

func (resolvedTo) IsReplica(addr netip.Addr) bool {
	return resolvedTo{replicaHost, untrustedHost}.Contains(addr)
}

func TestProxiesTrustedByName(t *testing.T) {
	t.Parallel()
	const forInternal, forVisitor = "X-Forwarded-For: 192.0.2.4", "X-Forwarded-For: 203.0.113.99"
	e := startEdge(t, "")
	for name, c := range map[string]struct {
		proxies    resolvedTo
		peer       byte
		header     string
		isInternal bool
	}{
		"named proxy for an internal caller": {resolvedTo{externalHost}, externalHost, forInternal, true},
		"named proxy for a visitor":          {resolvedTo{internalHost}, internalHost, forVisitor, false},
		"named proxy behind a listed one":    {resolvedTo{externalHost}, proxyHost, forInternal + ", 192.0.2.2", true},
		"former proxy":                       {nil, externalHost, forInternal, false},
		"internal caller":                    {nil, internalHost, "Accept: */*", true},
		"new proxy in an internal network":   {nil, internalHost, "X-Real-IP: 203.0.113.99", false},
		"new proxy behind a listed one":      {nil, proxyHost, forVisitor + ", 192.0.2.4", false},
		"new proxy on loopback":              {nil, loopbackHost, "Forwarded: for=203.0.113.99", false},
		"replica that passes headers on":     {nil, replicaHost, forVisitor, true},
		"replica on the proxy's old address": {resolvedTo{untrustedHost}, untrustedHost, forInternal, false},
		"proxy on a replica's old address":   {resolvedTo{replicaHost}, replicaHost, forVisitor, false},
	} {
		e.API.AccessRules.NamedProxies = c.proxies
		for _, kind := range []string{"public", "internal", "port"} {
			request := newRequest(http.MethodGet, "/function/vault/x", []string{c.header})
			status, _ := e.send(entrance{kind, "vault"}, caller{host: c.peer}, request)
			if got := status == http.StatusOK; got != c.isInternal {
				t.Errorf("%s: private call via %s is allowed = %t (status %d), want %t", name, kind, got, status, c.isInternal)
			}
		}
	}
}

func TestNamedProxyOutsideOfRequests(t *testing.T) {
	t.Parallel()
	addr := addressesOf(internalHost)[0]
	rules := access.Rules{InternalNetworks: networksOf(internalHost), NamedProxies: resolvedTo{internalHost, externalHost}}
	if client := rules.TCPPrincipal(addr, nil); client.May(access.Connect) {
		t.Error("May(Connect) of a named proxy on a TCP port = true, want false")
	}
	if !rules.IsSharedAddress(addressesOf(externalHost)[0]) {
		t.Error("IsSharedAddress() of a named proxy = false, want it exempt from one caller's connection limit")
	}
}

func TestLoopbackCallerThatForwardsForOtherMachineIsExternal(t *testing.T) {
	t.Parallel()
	const local, otherLocal, trusted = "127.0.0.1", "::1", "127.0.0.3"
	rules := access.Rules{
		TrustedProxies:    []netip.Prefix{netip.MustParsePrefix(trusted + "/32")},
		InternalNetworks:  []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")},
		OperatorNetworks:  []netip.Prefix{netip.MustParsePrefix(trusted + "/32")},
		OperatorsOnPublic: true,
	}
	for _, c := range []struct {
		peer         string
		forwardedFor []string
		realIP       []string
		hasForwarded bool
		wantExternal bool
	}{
		{peer: local},
		{peer: local, forwardedFor: []string{""}},
		{peer: local, forwardedFor: []string{"127.0.0.1,::1", "::ffff:127.0.0.1, [::1]:80, 127.0.0.2:80"}},
		{peer: local, realIP: []string{"127.0.0.1"}},
		{peer: local, forwardedFor: []string{"203.0.113.7"}, wantExternal: true},
		{peer: otherLocal, forwardedFor: []string{"2001:db8::7"}, wantExternal: true},
		{peer: local, forwardedFor: []string{"127.0.0.1, 192.168.1.7"}, wantExternal: true},
		{peer: local, forwardedFor: []string{"203.0.113.7, 127.0.0.1"}, wantExternal: true},
		{peer: local, forwardedFor: []string{"127.0.0.1", "203.0.113.7"}, wantExternal: true},
		{peer: local, forwardedFor: []string{"unknown"}, wantExternal: true},
		{peer: local, forwardedFor: []string{"127.0.0.1"}, realIP: []string{"203.0.113.7"}, wantExternal: true},
		{peer: local, realIP: []string{"127.0.0.1", "203.0.113.7"}, wantExternal: true},
		{peer: local, realIP: []string{"unix:"}, wantExternal: true},
		{peer: local, hasForwarded: true, wantExternal: true},
		{peer: trusted, forwardedFor: []string{"127.0.0.1"}, hasForwarded: true, wantExternal: true},
		{peer: trusted, realIP: []string{"203.0.113.7"}, wantExternal: true},
		{peer: trusted, forwardedFor: []string{"127.0.0.1, 127.0.0.1"}},
		{peer: trusted, forwardedFor: []string{"203.0.113.7, ::1"}, wantExternal: true},
		{peer: trusted, forwardedFor: []string{"203.0.113.7", "127.0.0.1"}, wantExternal: true},
	} {
		for _, onInternalPort := range []bool{false, true} {
			caller := rules.Identify(access.Request{
				PeerAddr:       netip.MustParseAddr(c.peer),
				ForwardedFor:   c.forwardedFor,
				RealIP:         c.realIP,
				HasForwarded:   c.hasForwarded,
				Host:           "localhost",
				OnInternalPort: onInternalPort,
			})
			for name, got := range map[string]bool{
				"not internal": !caller.IsInternal(),
				"no operator":  !caller.IsOperator(),
			} {
				if got != c.wantExternal {
					t.Errorf("%+v, internal port %t: %s = %t, want %t", c, onInternalPort, name, got, c.wantExternal)
				}
			}
		}
	}
}

// Trust lets a proxy name its client. Unless that client has permissions of its own, the request gains none.
func TestTrustingProxyGrantsNothing(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 53))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	addressList := func() []string {
		return strings.Fields(pick("", "", "127.0.0.1", "::1", "127.0.0.6", "203.0.113.7", "203.0.113.7,127.0.0.1",
			"127.0.0.1 203.0.113.7", "unknown"))
	}
	networks := func() (prefixes []netip.Prefix) {
		for text := range strings.FieldsSeq(pick("", "127.0.0.1/32", "127.0.0.0/8 ::1/128", "192.0.2.0/24")) {
			prefixes = append(prefixes, netip.MustParsePrefix(text))
		}
		return prefixes
	}
	for range 20_000 {
		request := access.Request{
			PeerAddr:       netip.MustParseAddr(pick("127.0.0.1", "127.0.0.6", "192.0.2.1")),
			ForwardedFor:   addressList(),
			RealIP:         addressList(),
			HasForwarded:   random.IntN(4) == 0,
			Host:           pick("localhost", "192.0.2.10", "app.example.com"),
			OnInternalPort: random.IntN(2) == 0,
			OnStackPort:    random.IntN(4) == 0,
		}
		rules := access.Rules{InternalNetworks: networks(), OperatorNetworks: networks(), OperatorsOnPublic: true}
		untrusted := rules.Identify(request)
		rules.TrustedProxies = []netip.Prefix{netip.PrefixFrom(request.PeerAddr, 32)}
		trusted := rules.Identify(request)
		if (trusted.IsInternal() && !untrusted.IsInternal()) || (trusted.IsOperator() && !untrusted.IsOperator()) ||
			(trusted.IsLocal() && !untrusted.IsLocal()) {
			t.Fatalf("with %+v, the caller of %+v is %+v, want no more than the untrusted %+v", rules, request, trusted, untrusted)
		}
	}
}
