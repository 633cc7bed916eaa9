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

// IsFromWebPage reports whether the request comes, or may come, from a web page.
func (c *Caller) IsFromWebPage() bool { return c.fromWebPage }

// IsLocal reports whether the caller seems to be on this machine. It grants nothing.
func (c *Caller) IsLocal() bool { return c.isLocal }

// LacksLocalPermissions reports whether the caller seems to be on this machine, but is external.
func (c *Caller) LacksLocalPermissions() bool { return c.isLocal && !c.isInternal }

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
