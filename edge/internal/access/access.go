package access

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Rules holds the configured networks and host names. With the zero value, no proxy is trusted, and only
// 127.0.0.1 and ::1 on the internal port have permissions.
type Rules struct {
	// IsLocalStack is true if the functions are processes on the edge's machine. TCP ports then admit its programs.
	IsLocalStack bool
	// TrustedProxies are the proxies whose X-Forwarded-For header is trusted.
	TrustedProxies []netip.Prefix
	// NamedProxies are further trusted proxies. It is nil if no DNS name is configured.
	NamedProxies NamedProxies
	// InternalNetworks are the networks whose callers are internal.
	InternalNetworks []netip.Prefix
	// OperatorNetworks are the networks whose callers are operators on the internal port.
	OperatorNetworks []netip.Prefix
	// OperatorGateway returns one more such address, which may change or be zero. It may be nil.
	OperatorGateway func() netip.Addr
	// OperatorsOnPublic makes loopback callers operators on the public port too, if InternalNetworks
	// includes loopback.
	OperatorsOnPublic bool
	// EdgeHostNames are additional host names of this edge, in lower case. See Identify for the names that
	// need no configuration.
	EdgeHostNames []string
}

// Request holds the parts of an HTTP request that the rules depend on.
type Request struct {
	// PeerAddr is the address at the other end of the connection.
	PeerAddr netip.Addr
	// ForwardedFor holds the values of X-Forwarded-For, in order.
	ForwardedFor []string
	// RealIP holds the values of X-Real-IP, and HasForwarded is true if there is a Forwarded header. They can only take
	// permissions away.
	RealIP       []string
	HasForwarded bool
	// HasForwardingHeaders is true if the request has any header that proxies add. Only NamedProxies needs it.
	HasForwardingHeaders bool
	// Host is the Host header.
	Host string
	// FetchSite and Origin are the Sec-Fetch-Site and Origin headers, with which browsers identify the page
	// behind a request. They are empty if absent.
	FetchSite, Origin string
	// UserAgent is the User-Agent header.
	UserAgent string
	// OnInternalPort is true if the request arrived on the internal port.
	OnInternalPort bool
	// OnStackPort is true if it arrived on a port that a local stack gives to its programs as SLIMFAAS_URL.
	OnStackPort bool
	// OnPort is true if it arrived on a function's port. If that is the port of a Kubernetes Service, ServiceHost is
	// the Service's NAME.NAMESPACE.
	OnPort      bool
	ServiceHost string
}

// Caller describes the sender of a request and the permissions that its address grants.
type Caller struct {
	// Addr is the client's address after trusted proxies have been resolved. It is the zero Addr if a trusted
	// proxy reported an invalid address.
	Addr netip.Addr
	// ViaTrustedProxy is true if the peer is a trusted proxy, whose X-Forwarded-* headers are passed on.
	ViaTrustedProxy bool
	// isLocalProxy is true if Addr is on loopback, and forwards the request of another machine. It may be a proxy that
	// is not trusted or sets no X-Forwarded-For, or a function that passes its caller's headers on.
	isLocalProxy bool
	// isLocal is true if the request is from this machine and for a name of the edge, as far as it shows. A tunnel's
	// visitor can look the same, so this grants nothing but directions to the internal port.
	isLocal bool
	// mayBeProxy is true if Addr forwards the request, and is a local proxy, or could be a named proxy that
	// DNS does not show yet, or no longer. Its visitors must not get the permissions of its address.
	mayBeProxy bool
	// hasOwnForwardedFor is true if Addr itself has sent X-Forwarded-For, and not only a trusted proxy on its behalf.
	hasOwnForwardedFor bool
	// fromWebPage is true if the request comes, or may come, from a web page. The caller then gets no
	// permissions from its address, even if a function's replica has the same address.
	fromWebPage bool
	// isInternal is true if the caller may call every private function: it is in InternalNetworks, a program of this
	// machine on the internal port or a stack's port, or a process of a local function or job run. A pod or container
	// is not covered by this field: it may call only the private functions of its own namespace.
	isInternal bool
	// isOperator is true if the caller's address makes it an operator. NewPrincipal also sets it for
	// callers that present an operator's API key.
	isOperator     bool
	onInternalPort bool
	// onStackPort is true on the SLIMFAAS_URL of a local stack's trusted programs, under a name of the edge.
	onStackPort bool
	// mayBeRelay is true on a function's port, unless the peer is configured as a proxy.
	mayBeRelay bool
}

// Identify returns the caller of a request and its permissions.
//
// Loopback and the configured networks grant permissions only if the Host header names this edge: as an IP
// address, localhost or a subdomain of it, a name without dots, the DNS name of a Kubernetes Service, or one
// of EdgeHostNames. This defends against DNS rebinding, where a web page makes its own host name resolve to
// the edge, so that the Host header is the only sign that a request comes from that page.
//
// Loopback grants nothing on the public port unless InternalNetworks lists it, because proxies and tunnels connect
// from there too.
func (r Rules) Identify(request Request) Caller {
	peer := normalizeAddr(request.PeerAddr)
	caller := r.resolveForwardedFor(peer, request.ForwardedFor)
	if !caller.ViaTrustedProxy || r.TrustsProxy(caller.Addr) { // no client is known, so trust changes nothing
		caller.mayBeProxy = r.NamedProxies != nil && request.HasForwardingHeaders
	}
	caller.isLocalProxy = caller.Addr.IsLoopback() && isForwardedForOtherMachine(request)
	caller.mayBeProxy = caller.mayBeProxy || caller.isLocalProxy
	caller.onInternalPort = request.OnInternalPort
	caller.mayBeRelay = request.OnPort && !caller.ViaTrustedProxy && !r.hasProxyName(caller.Addr)

	// A loopback address that a proxy reports is on the proxy's machine, and gets no more than the proxy's own.
	callerIs := func(matches func(netip.Addr) bool) bool {
		return matches(caller.Addr) && (!caller.Addr.IsLoopback() || matches(peer))
	}
	hostIsTrusted := (r.isTrustedHost(request.Host) && !r.imitatesClusterName(request, caller.Addr)) ||
		isServiceHostOfProgram(request)
	caller.onStackPort = request.OnStackPort && hostIsTrusted
	isOnThisMachine := callerIs(IsLocalhost)
	hasOperatorAddress := request.OnInternalPort && callerIs(r.isOperatorAddress)
	caller.isLocal = isOnThisMachine && hostIsTrusted && !caller.mayBeProxy
	switch {
	case isFromWebPage(request):
		caller.fromWebPage = true
	case IsBrowserWithoutOrigin(request):
		caller.fromWebPage = !hasOperatorAddress || isLoopbackAlias(request.Host)
	}
	if caller.mayBeProxy && r.hasProxyName(caller.Addr) {
		caller.fromWebPage = true // a replica has this address too, and must not lend its permissions
	}
	if caller.fromWebPage || caller.mayBeProxy || !hostIsTrusted {
		return caller
	}
	inInternalNetwork := callerIs(func(a netip.Addr) bool { return anyPrefixContains(r.InternalNetworks, a) })
	onLocalPort := request.OnInternalPort || request.OnStackPort
	caller.isInternal = inInternalNetwork || (onLocalPort && isOnThisMachine)
	if request.OnInternalPort {
		caller.isOperator = hasOperatorAddress
	} else {
		caller.isOperator = r.OperatorsOnPublic && caller.Addr.IsLoopback() && inInternalNetwork
	}
	return caller
}

func (r Rules) isOperatorAddress(addr netip.Addr) bool {
	isGateway := r.OperatorGateway != nil && addr.IsValid() && addr.Unmap() == r.OperatorGateway()
	return IsLocalhost(addr) || isGateway || anyPrefixContains(r.OperatorNetworks, addr)
}

// IsSharedAddress reports whether many callers may share an address, because it is a trusted proxy, in an
// internal network, or that of a local stack's programs.
func (r Rules) IsSharedAddress(addr netip.Addr) bool {
	return r.TrustsProxy(addr) || anyPrefixContains(r.InternalNetworks, addr) || (r.IsLocalStack && IsLocalhost(addr))
}

// IsBrowserWithoutOrigin reports whether a request comes from a browser and has neither Sec-Fetch-Site nor
// Origin. Such a request may have been caused by a frame or image of any web page, because browsers send
// Sec-Fetch-Site only over TLS and to localhost (Fetch Metadata, "set the Fetch metadata headers for a
// request"), and Origin only with some requests. A browser is recognized by a User-Agent that starts with
// "Mozilla/". PowerShell uses that prefix too, and is excluded.
func IsBrowserWithoutOrigin(r Request) bool {
	return r.FetchSite == "" && r.Origin == "" && strings.HasPrefix(r.UserAgent, "Mozilla/") &&
		!strings.Contains(r.UserAgent, "PowerShell/")
}

// isLoopbackAlias reports whether a Host header is an address such as 0.0.0.0, which reaches the browser's
// own machine although browsers do not treat it as loopback. Browsers omit Sec-Fetch-Site for such addresses,
// so any web page could use one to reach the dashboard's well-known port without being recognized.
func isLoopbackAlias(host string) bool {
	a, err := netip.ParseAddr(strings.Trim(function.NormalizeHost(host), "[]"))
	return err == nil && (a.IsUnspecified() || a.Is4In6())
}

// isFromWebPage reports whether the request's Sec-Fetch-Site or Origin header shows that a web page sent it.
// Same-origin requests on the internal port do not count, because they come from the dashboard.
// Same-origin requests on the public port do count, because they come from pages that functions serve. A
// URL typed into the address bar has Sec-Fetch-Site: none, and clients other than browsers send neither
// header.
func isFromWebPage(r Request) bool {
	switch r.FetchSite {
	case "cross-site", "same-site":
		return true
	case "same-origin":
		if !r.OnInternalPort {
			return true
		}
	}
	if r.Origin == "" {
		return false
	}
	_, authority, _ := strings.Cut(r.Origin, "://") // empty for the origin "null"
	return !r.OnInternalPort || !strings.EqualFold(authority, r.Host)
}

// isTrustedHost reports whether a Host header allows the caller's address to grant permissions. It accepts
// the names that IsEdgeHost accepts, subdomains of localhost, and an empty Host, which browsers never send.
func (r Rules) isTrustedHost(host string) bool {
	name := function.NormalizeHost(host)
	return name == "" || strings.HasSuffix(name, ".localhost") || r.IsEdgeHost(host)
}

// isServiceHostOfProgram reports whether a client other than a browser addresses a Service as NAME.NAMESPACE. Such a
// name may also be a registered domain, like backend.shop.
func isServiceHostOfProgram(r Request) bool {
	return r.ServiceHost != "" && function.NormalizeHost(r.Host) == r.ServiceHost &&
		r.FetchSite == "" && r.Origin == "" && !IsBrowserWithoutOrigin(r)
}

// imitatesClusterName reports whether a request may come from a web page whose host name only looks like that
// of a Kubernetes Service. Each cluster chooses its own DNS domain, so IsEdgeHost accepts any name that
// contains ".svc.", but anybody can register a.svc.example.org and point it at the edge. Such a name is
// therefore not trusted if the request comes from a browser or from this machine.
func (r Rules) imitatesClusterName(request Request, caller netip.Addr) bool {
	name := function.NormalizeHost(request.Host)
	_, domain, found := strings.Cut(name, ".svc.")
	if !found || strings.HasSuffix(domain, ".local") || strings.HasSuffix(name, ".localhost") ||
		slices.Contains(r.EdgeHostNames, name) {
		return false
	}
	return IsLocalhost(caller) || strings.HasPrefix(request.UserAgent, "Mozilla/")
}

// IsLocalhost reports whether addr is that of this machine's own processes. Sidecar proxies connect from other loopback
// addresses, such as 127.0.0.6.
func IsLocalhost(addr netip.Addr) bool {
	return addr == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || addr == netip.IPv6Loopback()
}

// IsEdgeHost reports whether a Host header names the edge itself. No function can claim such a name with the
// annotation SlimFaas/Host.
func (r Rules) IsEdgeHost(host string) bool {
	name := function.NormalizeHost(host)
	return function.IsReservedHost(name) || slices.Contains(r.EdgeHostNames, name)
}

// resolveForwardedFor finds the client address by walking X-Forwarded-For from right to left, for as long as
// the current address is a trusted proxy. values are the header's values, in order.
func (r Rules) resolveForwardedFor(peer netip.Addr, values []string) Caller {
	caller := Caller{Addr: peer, hasOwnForwardedFor: len(values) > 0}
	caller.ViaTrustedProxy = r.TrustsProxy(caller.Addr)
	if !caller.ViaTrustedProxy {
		return caller
	}
	for i, line := range slices.Backward(values) {
		for hasMoreEntries := true; hasMoreEntries; {
			var entry string
			if lastComma := strings.LastIndexByte(line, ','); lastComma < 0 {
				entry = line
				hasMoreEntries = false
			} else {
				entry, line = line[lastComma+1:], line[:lastComma]
			}
			entry = strings.TrimSpace(entry)
			if entry == "" {
				continue
			}
			caller.Addr = parseForwardedAddr(entry)
			if !r.TrustsProxy(caller.Addr) {
				caller.hasOwnForwardedFor = hasMoreEntries || i > 0
				caller.mayBeProxy = r.NamedProxies != nil && caller.hasOwnForwardedFor
				return caller
			}
		}
	}
	return caller
}

// ParsePeer returns the IP address of a host:port string, or the zero Addr if it has none.
func ParsePeer(remoteAddr string) netip.Addr {
	addrPort, err := netip.ParseAddrPort(remoteAddr)
	if err != nil {
		return netip.Addr{}
	}
	return normalizeAddr(addrPort.Addr())
}

// parseForwardedAddr parses an address as proxies write it: bare, in brackets, or with a port. Anything else,
// such as "unknown" or "_hidden", yields the zero Addr, which has no permissions.
func parseForwardedAddr(entry string) netip.Addr {
	if a, err := netip.ParseAddr(entry); err == nil {
		return normalizeAddr(a)
	}
	if addrPort, err := netip.ParseAddrPort(entry); err == nil {
		return normalizeAddr(addrPort.Addr())
	}
	if strings.HasPrefix(entry, "[") && strings.HasSuffix(entry, "]") {
		if a, err := netip.ParseAddr(entry[1 : len(entry)-1]); err == nil {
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
