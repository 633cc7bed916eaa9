package access

import (
	"net/netip"
	"slices"
	"strings"
)

// NamedProxies is a changing view of the DNS names in EDGE_TRUSTED_PROXIES. *trustedproxy.Resolver implements it.
type NamedProxies interface {
	// Contains reports whether one of the names has the address.
	Contains(netip.Addr) bool
	// IsReplica reports whether a replica or job run has the address.
	IsReplica(netip.Addr) bool
}

// TrustsProxy reports whether a is the address of a trusted proxy.
func (r Rules) TrustsProxy(a netip.Addr) bool {
	a = normalizeAddr(a)
	if anyPrefixContains(r.TrustedProxies, a) {
		return true
	}
	return r.hasProxyName(a) && !r.NamedProxies.IsReplica(a)
}

func (r Rules) hasProxyName(a netip.Addr) bool {
	return r.NamedProxies != nil && r.NamedProxies.Contains(a)
}

// IsCurrent reports whether the caller of a request without forwarding headers would still be identified the same.
func (r Rules) IsCurrent(caller *Caller) bool {
	return r.NamedProxies == nil || r.TrustsProxy(caller.Addr) == caller.ViaTrustedProxy
}

// ViaProxy reports whether the caller's connection may carry the requests of other users too.
func (c *Caller) ViaProxy() bool { return c.ViaTrustedProxy || c.mayBeProxy }

// IsDemotedLocalProxy reports whether the caller is external only because it forwards another machine's request from
// loopback. It is false for a proxy that connects from an address without permissions, such as 127.0.0.2. That is how a
// tunnel is made safe, and its owner must not be told to trust it.
func (r Rules) IsDemotedLocalProxy(c *Caller) bool {
	if !c.isLocalProxy {
		return false
	}
	return c.onInternalListener || isLocalhost(c.Addr) || anyPrefixContains(r.InternalNetworks, c.Addr)
}

// isForwardedForOtherMachine reports whether a request's forwarding headers name a client outside loopback, or may do
// so. Their mere presence says nothing, because the edge adds X-Forwarded-For to every call, and functions copy it into
// their own calls. Forwarded is not parsed, because the edge never adds it.
func isForwardedForOtherMachine(r Request) bool {
	if r.HasForwarded {
		return true
	}
	return slices.ContainsFunc(r.ForwardedFor, namesOtherMachine) || slices.ContainsFunc(r.RealIP, namesOtherMachine)
}

// namesOtherMachine reports whether a comma-separated list has an entry that is not a loopback address.
func namesOtherMachine(list string) bool {
	for entry := range strings.SplitSeq(list, ",") {
		entry = strings.TrimSpace(entry)
		if entry != "" && !parseForwardedAddr(entry).IsLoopback() {
			return true
		}
	}
	return false
}
