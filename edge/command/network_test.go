package command

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
)

func TestDefaultGatewayAndOperatorNetworks(t *testing.T) {
	t.Parallel()
	const headerLine = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
	routes := headerLine + "eth0\t000013AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n" +
		"eth0\t00000000\t010013AC\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
	gateway, err := defaultGateway(routes)
	if err != nil {
		t.Errorf("defaultGateway(): %v", err)
	}
	if want := "172.19.0.1"; gateway.String() != want {
		t.Errorf("defaultGateway() = %v, want %s", gateway, want)
	}
	if got, err := defaultGateway(headerLine); err == nil {
		t.Errorf("a gateway without a route: %v", got)
	}
	networks, err := parseOperatorNetworks([]string{"10.0.0.0/8", "::1"})
	if err != nil {
		t.Errorf("parseOperatorNetworks(): %v", err)
	}
	if len(networks) != 2 || networks[1].Bits() != 128 {
		t.Errorf("parseOperatorNetworks() = %v, want [10.0.0.0/8 ::1/128]", networks)
	}
	if _, err := parseOperatorNetworks([]string{"10.0.0"}); err == nil ||
		!strings.Contains(err.Error(), "EDGE_OPERATOR_CIDRS") {
		t.Errorf("no address: %v", err)
	}
}

func TestOnlyCurrentGatewayIsOperator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		current := "172.18.0.1"
		gateway, err := followGateway(func() (netip.Addr, error) { return netip.ParseAddr(current) })
		if err != nil {
			t.Fatal(err)
		}
		rules := access.Rules{OperatorGateway: gateway}
		identify := func(rules access.Rules, addr netip.Addr) access.Caller {
			return rules.Identify(access.Request{PeerAddr: addr, Host: "localhost", OnInternalPort: true})
		}
		for _, current = range []string{"172.18.0.1", "172.19.0.1", "no route"} {
			time.Sleep(gatewayTTL)
			for _, addr := range []netip.Addr{netip.MustParseAddr("172.18.0.1"), netip.MustParseAddr("172.19.0.1"), {}} {
				hasPermissions := identify(rules, addr) != identify(access.Rules{}, addr)
				if hasPermissions != (addr.String() == current) {
					t.Errorf("with the gateway %s, %s has permissions: %v", current, addr, hasPermissions)
				}
			}
		}
	})
	if _, err := followGateway(func() (netip.Addr, error) { return netip.Addr{}, errors.New("no route") }); err == nil {
		t.Error("the edge starts without a gateway")
	}
}

func TestServiceNamesFromResolvConf(t *testing.T) {
	t.Parallel()
	got := serviceNames(
		"nameserver 10.96.0.10\nsearch slimfaas-system.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n")
	for _, want := range []string{"slimfaas.slimfaas-system", "slimfaas-internal.slimfaas-system"} {
		if !slices.Contains(got, want) {
			t.Errorf("serviceNames() = %q, want %q among them", got, want)
		}
	}
	if got := serviceNames("search lan home.example\n"); len(got) != 0 {
		t.Errorf("on a laptop: %q", got)
	}
}
