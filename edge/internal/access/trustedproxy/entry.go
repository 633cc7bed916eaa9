// Package trustedproxy parses EDGE_TRUSTED_PROXIES, and keeps the addresses of its DNS names up to date.
package trustedproxy

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// Entry is an IP address, a CIDR range or a DNS name.
type Entry string

var (
	// dnsName allows underscores, which Compose services may have, and a final dot.
	dnsName = lazyregexp.MustCompile(`^\w([\w-]{0,61}\w)?(\.\w([\w-]{0,61}\w)?)*\.?$`)
	// malformedAddress matches names that were meant as addresses, such as 10.0.0.x, 10.0.0.256 and 0x7f000001.
	malformedAddress = lazyregexp.MustCompile(`(?i)^\d+\.\d+\.|(^|\.)([\d_-]+|0x[\da-f]+)\.?$`)
)

// SettingType names the type in the reference of the settings.
func (*Entry) SettingType() string { return "network" }

// UnmarshalText implements encoding.TextUnmarshaler.
func (e *Entry) UnmarshalText(text []byte) error {
	*e = Entry(text)
	_, isNetwork := e.network()
	isName := dnsName.Match(text) && !malformedAddress.Match(text)
	if !isNetwork && !isName {
		return fmt.Errorf("%q is not an IP address, a CIDR range or a DNS name without a port", text)
	}
	return nil
}

func (e *Entry) network() (netip.Prefix, bool) {
	if addr, err := netip.ParseAddr(string(*e)); err == nil {
		addr = addr.Unmap()
		return netip.PrefixFrom(addr, addr.BitLen()), true
	}
	network, err := netip.ParsePrefix(string(*e))
	return network, err == nil
}

// Split separates valid entries into networks and DNS names.
func Split(entries []Entry) (networks []netip.Prefix, names []string) {
	for _, entry := range entries {
		if network, ok := entry.network(); ok {
			networks = append(networks, network)
		} else if !slices.Contains(names, string(entry)) {
			names = append(names, string(entry))
		}
	}
	return networks, names
}
