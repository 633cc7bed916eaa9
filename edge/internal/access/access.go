// Package access says what a caller may do: one rule for every route. There are two rights. An internal caller may call what is
// private, and an operator may see and change how things run. Both are judged by the caller's address. A browser lends its address
// to every page that it shows, so a request that a page makes has neither right. Pure.
package access

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Rules are the addresses and names of configuration. By the zero Rules no proxy is trusted, and only the loopback of the internal
// listener has a right.
type Rules struct {
	// TrustedProxies may say for whom they speak in X-Forwarded-For.
	TrustedProxies []netip.Prefix
	// Networks hold callers that are internal, whatever runs there.
	Networks []netip.Prefix
	// Operators hold callers that are operators on the internal listener.
	Operators []netip.Prefix
	// OperatorsOnPublic makes loopback an operator on the public listener, too, where Networks has it.
	OperatorsOnPublic bool
	// OwnHosts are names by which callers reach this edge, in lower case, beside those that need no setting: see Caller.
	OwnHosts []string
}

// Request is what the rules look at.
type Request struct {
	// Peer is the address at the other end of the connection.
	Peer netip.Addr
	// Forwarded are the lines of X-Forwarded-For, in order.
	Forwarded []string
	// Host is the Host header.
	Host string
	// Site and Origin are the headers Sec-Fetch-Site and Origin, by which browsers say on whose behalf they ask. Empty: the request
	// does not have them.
	Site, Origin string
	// Agent is the header User-Agent.
	Agent string
	// Inside says that the request came to the internal listener.
	Inside bool
}

// Caller is who sent a request, and what its address allows it.
type Caller struct {
	// Addr is the address after unwinding; the zero Addr when a trusted proxy named something that is no address.
	Addr netip.Addr
	// ViaProxy says that the peer itself is a trusted proxy: what it says in X-Forwarded-* is kept.
	ViaProxy bool
	// Page says that a page in a browser asks, or may ask. Its address allows it nothing, not even where it is that of a replica.
	Page bool
	// Internal says that the caller is internal to every function, by configuration or by the loopback of the internal listener.
	// Replicas of functions are internal to their own namespace: that is judged where the function is known.
	Internal bool
	// Operator says that the caller is an operator by its address. Keys of operators are judged elsewhere.
	Operator bool
}

// Caller judges a request.
//
// Loopback and configured networks count only for a request that names this edge: by an address, by localhost or a name below it,
// by a single label, by a name of the cluster, or by one of OwnHosts. A page can have a name of its own pointed to any address
// (DNS rebinding), and its GET then carries nothing else that gives it away. On a laptop functions have the loopback address, too, so a
// request from there under another name counts as a page's.
func (r Rules) Caller(request Request) Caller {
	c := r.unwind(request.Peer, request.Forwarded)
	loopback, named := c.Addr.IsLoopback(), r.names(request.Host) && !r.imitatesClusterName(request, c.Addr)
	operator := request.Inside && (loopback || contains(r.Operators, c.Addr))
	c.Page = ofPage(request) || loopback && !named || Unmarked(request) && (!operator || disguised(request.Host))
	if c.Page || !named || !c.Addr.IsValid() {
		return c
	}
	configured := contains(r.Networks, c.Addr)
	c.Internal = configured || request.Inside && loopback
	if request.Inside {
		c.Operator = operator
	} else {
		c.Operator = r.OperatorsOnPublic && loopback && configured
	}
	return c
}

// SpeaksForOthers says whether many callers may have an address: it is a trusted proxy's, or in a configured network.
func (r Rules) SpeaksForOthers(addr netip.Addr) bool {
	return contains(r.TrustedProxies, addr) || contains(r.Networks, addr)
}

// Unmarked says whether a browser asks without saying on whose behalf. Browsers send Sec-Fetch-Site by TLS and to localhost only (Fetch
// Metadata, "set the Fetch metadata headers for a request"), and Origin with few requests, so a frame or an image of any page may be behind
// it. Every browser calls itself Mozilla, and so does PowerShell, which shows no pages.
func Unmarked(r Request) bool {
	return r.Site == "" && r.Origin == "" && strings.HasPrefix(r.Agent, "Mozilla/") && !strings.Contains(r.Agent, "PowerShell/")
}

// disguised says whether a Host header is an address that leads to the browser's own machine, though browsers do not
// take it for loopback, such as 0.0.0.0. Any page can make unmarked requests there, and the port of the live page is
// no secret.
func disguised(host string) bool {
	a, err := netip.ParseAddr(strings.Trim(function.HostName(host), "[]"))
	return err == nil && (a.IsUnspecified() || a.Is4In6())
}

// ofPage says whether a browser asks on behalf of a page. On the internal listener a page of that very listener is no stranger. On the
// public one it is, for functions' pages live there. The address bar is "none", and programs say nothing.
func ofPage(r Request) bool {
	switch r.Site {
	case "cross-site", "same-site":
		return true
	case "same-origin":
		if !r.Inside {
			return true
		}
	}
	if r.Origin == "" {
		return false
	}
	_, authority, _ := strings.Cut(r.Origin, "://") // "null" has none
	return !r.Inside || !strings.EqualFold(authority, r.Host)
}

// names says whether a Host header names this edge. No Host at all is no browser's.
func (r Rules) names(host string) bool {
	name := function.HostName(host)
	return name == "" || strings.HasSuffix(name, ".localhost") || r.Own(host)
}

// imitatesClusterName reports whether a request may come from a page whose host name only looks like a Service's.
// Clusters choose their domain, so any name with ".svc." counts as the edge's, but anybody can register
// a.svc.example.org and point it at the edge. Such a name is not trusted from a browser or from this machine.
func (r Rules) imitatesClusterName(request Request, caller netip.Addr) bool {
	name := function.HostName(request.Host)
	_, domain, found := strings.Cut(name, ".svc.")
	if !found || strings.HasSuffix(domain, ".local") || strings.HasSuffix(name, ".localhost") || slices.Contains(r.OwnHosts, name) {
		return false
	}
	// Sidecar proxies connect from other loopback addresses, such as 127.0.0.6.
	fromThisMachine := caller == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || caller == netip.IPv6Loopback()
	return fromThisMachine || strings.HasPrefix(request.Agent, "Mozilla/")
}

// Own says whether a Host header names the edge itself, so that no function can have the name (SlimFaas/Host).
func (r Rules) Own(host string) bool {
	name := function.HostName(host)
	return function.ReservedHost(name) || slices.Contains(r.OwnHosts, name)
}

// TrustsProxy says whether the address is that of a proxy which may say for whom it speaks.
func (r Rules) TrustsProxy(a netip.Addr) bool { return contains(r.TrustedProxies, plain(a)) }

// unwind X-Forwarded-For from the right: as long as the address at hand is a trusted proxy, the value to its left is whom it
// speaks for. values are the header lines in order.
func (r Rules) unwind(peer netip.Addr, values []string) Caller {
	c := Caller{Addr: plain(peer)}
	c.ViaProxy = contains(r.TrustedProxies, c.Addr)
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
			c.Addr = parse(token)
			if !contains(r.TrustedProxies, c.Addr) {
				return c
			}
		}
	}
	return c
}

// Peer reads the address of `host:port`; the zero Addr when there is none.
func Peer(remote string) netip.Addr {
	ap, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}
	}
	return plain(ap.Addr())
}

// parse reads an address as proxies write it: bare, in brackets, with a port. Anything else ("unknown", "_hidden") is the zero
// Addr, which is nobody.
func parse(token string) netip.Addr {
	if a, err := netip.ParseAddr(token); err == nil {
		return plain(a)
	}
	if ap, err := netip.ParseAddrPort(token); err == nil {
		return plain(ap.Addr())
	}
	if strings.HasPrefix(token, "[") && strings.HasSuffix(token, "]") {
		if a, err := netip.ParseAddr(token[1 : len(token)-1]); err == nil {
			return plain(a)
		}
	}
	return netip.Addr{}
}

// plain takes ::ffff: and the zone away, so that one machine has one address.
func plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }

func contains(all []netip.Prefix, a netip.Addr) bool {
	if !a.IsValid() {
		return false
	}
	for _, p := range all {
		if p.Contains(a) {
			return true
		}
	}
	return false
}
