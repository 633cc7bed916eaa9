package app

import (
	"net"
	"net/netip"
)

// localNetworks returns the networks of this machine's interfaces, except loopback.
func localNetworks() (networks []netip.Prefix) {
	addresses, _ := net.InterfaceAddrs() // without them, fewer unknown callers are held before they are refused
	for _, address := range addresses {
		if network, err := netip.ParsePrefix(address.String()); err == nil && !network.Addr().IsLoopback() {
			networks = append(networks, network)
		}
	}
	return networks
}
