package access_test

import (
	"net/http"
	"net/netip"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/wire"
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
	e.apply(&wire.FunctionRecord{
		Name:     "local",
		Replicas: replicasAt(loopbackHost, wire.ReplicaState_REPLICA_STATE_READY),
	})
	for name, c := range map[string]struct {
		proxies    resolvedTo
		peer       byte
		header     string
		isInternal bool
	}{
		"named proxy for an internal caller":    {resolvedTo{externalHost}, externalHost, forInternal, true},
		"named proxy for a visitor":             {resolvedTo{internalHost}, internalHost, forVisitor, false},
		"named proxy behind a listed one":       {resolvedTo{externalHost}, proxyHost, forInternal + ", 192.0.2.2", true},
		"former proxy":                          {nil, externalHost, forInternal, false},
		"internal caller":                       {nil, internalHost, "Accept: */*", true},
		"new proxy in an internal network":      {nil, internalHost, "X-Real-IP: 203.0.113.99", false},
		"new proxy behind a listed one":         {nil, proxyHost, forVisitor + ", 192.0.2.4", false},
		"new proxy on loopback, like a replica": {nil, loopbackHost, "Forwarded: for=203.0.113.99", false},
		"replica that passes headers on":        {nil, replicaHost, forVisitor, true},
		"replica on the proxy's old address":    {resolvedTo{untrustedHost}, untrustedHost, forInternal, false},
		"proxy on a replica's old address":      {resolvedTo{replicaHost}, replicaHost, forVisitor, false},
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
