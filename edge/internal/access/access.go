// Package access determines a caller's permissions from its address, by the same rules for every route.
//
// There are two permissions. An internal caller may call private functions, and an operator may inspect and
// control the installation. Any web page can make a browser send requests from the browser's address, so
// requests from web pages get neither permission. The package does no I/O.
package access

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Rules holds the configured networks and host names. With the zero value, no proxy is trusted, and only
// loopback callers on the internal listener have permissions.
type Rules struct {
	// TrustedProxies are the proxies whose X-Forwarded-For header is trusted.
	TrustedProxies []netip.Prefix
	// InternalNetworks are the networks whose callers are internal.
	InternalNetworks []netip.Prefix
	// OperatorNetworks are the networks whose callers are operators on the internal listener.
	OperatorNetworks []netip.Prefix
	// OperatorsOnPublic makes loopback callers operators on the public listener too, if InternalNetworks
	// includes loopback.
	OperatorsOnPublic bool
	// OwnHosts are additional host names of this edge, in lower case. See Identify for the names that need no
	// configuration.
	OwnHosts []string
}

// Request holds the parts of an HTTP request that the rules depend on.
type Request struct {
	// Peer is the address at the other end of the connection.
	Peer netip.Addr
	// ForwardedFor holds the values of X-Forwarded-For, in order.
	ForwardedFor []string
	// Host is the Host header.
	Host string
	// FetchSite and Origin are the Sec-Fetch-Site and Origin headers, with which browsers identify the page
	// behind a request. They are empty if absent.
	FetchSite, Origin string
	// UserAgent is the User-Agent header.
	UserAgent string
	// OnInternalListener is true if the request arrived on the internal listener.
	OnInternalListener bool
}

// Caller describes the sender of a request and the permissions that its address grants.
type Caller struct {
	// Addr is the client's address after trusted proxies have been resolved. It is the zero Addr if a trusted
	// proxy reported an invalid address.
	Addr netip.Addr
	// ViaProxy is true if the peer is a trusted proxy, whose X-Forwarded-* headers are passed on.
	ViaProxy bool
	// FromWebPage is true if the request comes, or may come, from a web page. Its address then grants
	// nothing, even if it is a replica's.
	FromWebPage bool
	// Internal is true if the caller is internal to every function, either by configuration or as a loopback
	// caller on the internal listener. Replicas are internal only to their own namespace, which package
	// httpapi checks once the function is known.
	Internal bool
	// Operator is true if the caller's address makes it an operator. Package httpapi checks operator keys.
	Operator bool
}

// Identify returns the caller of a request and its permissions.
//
// Loopback and the configured networks grant permissions only if the Host header names this edge: as an IP
// address, localhost or a subdomain of it, a single label, a cluster name, or one of OwnHosts. This defends
// against DNS rebinding, where a page points its own host name at the edge and nothing else in its GET
// requests gives it away. On a laptop, replicas share the loopback address with the browser, so a loopback
// request with any other host name is treated as coming from a web page.
func (r Rules) Identify(request Request) Caller {
	c := r.resolveForwardedFor(request.Peer, request.ForwardedFor)
	loopback, namesEdge := c.Addr.IsLoopback(), r.isTrustedHost(request.Host) && !r.imitatesClusterName(request, c.Addr)
	operator := request.OnInternalListener && (loopback || anyPrefixContains(r.OperatorNetworks, c.Addr))
	c.FromWebPage = isFromWebPage(request) || loopback && !namesEdge ||
		IsUnattributedBrowser(request) && (!operator || isLoopbackAlias(request.Host))
	if c.FromWebPage || !namesEdge || !c.Addr.IsValid() {
		return c
	}
	configured := anyPrefixContains(r.InternalNetworks, c.Addr)
	c.Internal = configured || request.OnInternalListener && loopback
	if request.OnInternalListener {
		c.Operator = operator
	} else {
		c.Operator = r.OperatorsOnPublic && loopback && configured
	}
	return c
}

// IsSharedAddress reports whether many callers may share an address, because it is a trusted proxy or in an
// internal network.
func (r Rules) IsSharedAddress(addr netip.Addr) bool {
	return anyPrefixContains(r.TrustedProxies, addr) || anyPrefixContains(r.InternalNetworks, addr)
}

// IsUnattributedBrowser reports whether a request comes from a browser that does not identify the page behind
// it. Browsers send Sec-Fetch-Site only over TLS and to localhost (Fetch Metadata, "set the Fetch metadata
// headers for a request"), and Origin only with some requests, so a frame or image of any page may have
// caused it. The User-Agent of every browser starts with Mozilla. So does that of PowerShell, which is
// excluded.
func IsUnattributedBrowser(r Request) bool {
	return r.FetchSite == "" && r.Origin == "" && strings.HasPrefix(r.UserAgent, "Mozilla/") &&
		!strings.Contains(r.UserAgent, "PowerShell/")
}

// isLoopbackAlias reports whether a Host header is an address such as 0.0.0.0, which reaches the browser's
// own machine although browsers do not treat it as loopback. Any page can send unattributed requests there,
// and the dashboard's port is well known.
func isLoopbackAlias(host string) bool {
	a, err := netip.ParseAddr(strings.Trim(function.HostName(host), "[]"))
	return err == nil && (a.IsUnspecified() || a.Is4In6())
}

// isFromWebPage reports whether the request's headers show that a web page sent it. Same-origin requests on
// the internal listener are exempt, because they come from the dashboard. On the public listener they are
// not, because it serves the functions' pages. The address bar sends Sec-Fetch-Site: none, and other programs
// send neither header.
func isFromWebPage(r Request) bool {
	switch r.FetchSite {
	case "cross-site", "same-site":
		return true
	case "same-origin":
		if !r.OnInternalListener {
			return true
		}
	}
	if r.Origin == "" {
		return false
	}
	_, authority, _ := strings.Cut(r.Origin, "://") // empty for the origin "null"
	return !r.OnInternalListener || !strings.EqualFold(authority, r.Host)
}

// isTrustedHost reports whether a Host header names this edge. An empty Host is trusted, because browsers
// always send one.
func (r Rules) isTrustedHost(host string) bool {
	name := function.HostName(host)
	return name == "" || strings.HasSuffix(name, ".localhost") || r.IsEdgeHost(host)
}

// imitatesClusterName reports whether a request may come from a page whose host name only looks like a Service's.
// Clusters choose their domain, so any name with ".svc." counts as the edge's, but anybody can register
// a.svc.example.org and point it at the edge. Such a name is not trusted from a browser or from this machine.
func (r Rules) imitatesClusterName(request Request, caller netip.Addr) bool {
	name := function.HostName(request.Host)
	_, domain, found := strings.Cut(name, ".svc.")
	if !found || strings.HasSuffix(domain, ".local") || strings.HasSuffix(name, ".localhost") ||
		slices.Contains(r.OwnHosts, name) {
		return false
	}
	// Sidecar proxies connect from other loopback addresses, such as 127.0.0.6.
	fromThisMachine := caller == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || caller == netip.IPv6Loopback()
	return fromThisMachine || strings.HasPrefix(request.UserAgent, "Mozilla/")
}

// IsEdgeHost reports whether a Host header names the edge itself, so that no function can claim it with
// SlimFaas/Host.
func (r Rules) IsEdgeHost(host string) bool {
	name := function.HostName(host)
	return function.ReservedHost(name) || slices.Contains(r.OwnHosts, name)
}

// TrustsProxy reports whether a is the address of a trusted proxy.
func (r Rules) TrustsProxy(a netip.Addr) bool {
	return anyPrefixContains(r.TrustedProxies, normalizeAddr(a))
}

// resolveForwardedFor finds the client address by walking X-Forwarded-For from right to left, for as long as
// the current address is a trusted proxy. values are the header's values, in order.
func (r Rules) resolveForwardedFor(peer netip.Addr, values []string) Caller {
	c := Caller{Addr: normalizeAddr(peer)}
	c.ViaProxy = anyPrefixContains(r.TrustedProxies, c.Addr)
	if !c.ViaProxy {
		return c
	}
	for i := len(values) - 1; i >= 0; i-- {
		line := values[i]
		for more := true; more; {
			var token string
			if cut := strings.LastIndexByte(line, ','); cut < 0 {
				token, more = line, false
			} else {
				token, line = line[cut+1:], line[:cut]
			}
			token = strings.TrimSpace(token)
			if token == "" {
				continue
			}
			c.Addr = parseForwardedAddr(token)
			if !anyPrefixContains(r.TrustedProxies, c.Addr) {
				return c
			}
		}
	}
	return c
}

// ParsePeer returns the IP address of a host:port string, or the zero Addr if it has none.
func ParsePeer(remote string) netip.Addr {
	ap, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}
	}
	return normalizeAddr(ap.Addr())
}

// parseForwardedAddr parses an address as proxies write it: bare, in brackets, or with a port. Anything else,
// such as "unknown" or "_hidden", yields the zero Addr, which has no permissions.
func parseForwardedAddr(token string) netip.Addr {
	if a, err := netip.ParseAddr(token); err == nil {
		return normalizeAddr(a)
	}
	if ap, err := netip.ParseAddrPort(token); err == nil {
		return normalizeAddr(ap.Addr())
	}
	if strings.HasPrefix(token, "[") && strings.HasSuffix(token, "]") {
		if a, err := netip.ParseAddr(token[1 : len(token)-1]); err == nil {
			return normalizeAddr(a)
		}
	}
	return netip.Addr{}
}

// normalizeAddr removes the IPv4-in-IPv6 prefix and the zone, so that each machine has one address.
func normalizeAddr(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

func anyPrefixContains(prefixes []netip.Prefix, a netip.Addr) bool {
	if !a.IsValid() {
		return false
	}
	for _, p := range prefixes {
		if p.Contains(a) {
			return true
		}
	}
	return false
}
