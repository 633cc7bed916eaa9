package access

import "net/netip"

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
