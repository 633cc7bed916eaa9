package ports

import (
	"iter"
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// ownAddresses is an immutable set of the addresses that a function's port must never lead to. A port that led to
// another port of the edge would make its callers look local, or would loop.
type ownAddresses struct {
	localAddrs []netip.Addr // of this machine's interfaces
	localPorts map[int]bool
	programs   []string // host:port
}

// newOwnAddresses builds the set for the edge's current function ports. It reuses the interface addresses of previous,
// which may be nil, unless the number of ports has changed.
func newOwnAddresses(addresses Addresses, functionPorts iter.Seq[int], previous *ownAddresses) *ownAddresses {
	own := &ownAddresses{localPorts: map[int]bool{}, programs: addresses.Programs}
	for _, port := range slices.AppendSeq(slices.Clone(addresses.OwnPorts), functionPorts) {
		own.localPorts[port] = true
	}
	for _, program := range addresses.Programs {
		host, portText, _ := net.SplitHostPort(program)
		port, _ := strconv.Atoi(portText)
		if addr, err := netip.ParseAddr(host); host == "localhost" || (err == nil && addr.IsLoopback()) {
			own.localPorts[port] = true
		}
	}
	if previous != nil && len(previous.localPorts) == len(own.localPorts) {
		own.localAddrs = previous.localAddrs
	} else {
		own.localAddrs = interfaceAddrs()
	}
	return own
}

// interfaceAddrs returns the addresses of this machine, or nil if they are unknown.
func interfaceAddrs() (addrs []netip.Addr) {
	networks, _ := net.InterfaceAddrs()
	for _, network := range networks {
		if prefix, err := netip.ParsePrefix(network.String()); err == nil {
			addrs = append(addrs, prefix.Addr().Unmap())
		}
	}
	return addrs
}

func (o *ownAddresses) contains(host string, port int) bool {
	if o.localPorts[port] && o.mayBeLocal(host) {
		return true
	}
	return slices.Contains(o.programs, net.JoinHostPort(host, strconv.Itoa(port)))
}

// mayBeLocal reports whether host may be this machine. That is assumed for a name, which could resolve to anything.
func (o *ownAddresses) mayBeLocal(host string) bool {
	addr, err := netip.ParseAddr(host)
	addr = addr.Unmap().WithZone("")
	return err != nil || o.localAddrs == nil || addr.IsLoopback() || addr.IsUnspecified() ||
		slices.Contains(o.localAddrs, addr)
}
