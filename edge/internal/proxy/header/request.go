// Package header holds the rules for headers and paths: what a function sees of the caller's request, and
// what the caller sees of the function's response. Sync calls, async calls and events follow the same rules.
// The package does no I/O.
//
// From a replica that relays a request to a port or Service, the edge keeps only X-Forwarded-For, with the replica's
// address appended, X-Forwarded-Proto and X-Forwarded-Host. These never decide access. Because some servers treat "_"
// as "-", it drops headers such as X_Forwarded_For, which would be mistaken for one of its own.
//
// Contrary to RFC 9110, the edge adds no Via, ignores Max-Forwards, and sends "TE: trailers" without "Connection: TE".
package header

import (
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Header maps canonical field names to values, like http.Header.
type Header = map[string][]string

// Request is what the rules need to know of a request as its caller sent it.
type Request struct {
	Header Header
	// Host is the host that the caller requested, including the port if it sent one.
	Host string
	// PeerIP is the connection's remote address without the port, or empty if unknown.
	PeerIP string
	// IsTLS is set if the request arrived over TLS.
	IsTLS bool
	// FromTrustedProxy is set if the peer is a trusted proxy, whose X-Forwarded-* and Forwarded fields are kept.
	FromTrustedProxy bool
	// FromRelay is set if the peer is a trusted replica, of which only X-Forwarded-For, -Proto and -Host are kept.
	FromRelay bool
	// Prefix is the path under which the caller reached the function: /function/NAME, or / for the function's
	// own host name. If it is empty, the edge adds nothing to X-Forwarded-Prefix.
	Prefix string
}

// YieldFields calls yield for each value of each header field to send to the function. It omits Host and the body
// framing fields, which the transport writes.
func (r *Request) YieldFields(yield func(name, value string)) {
	connectionTokens := r.Header["Connection"]
	for name, values := range r.Header {
		if !r.shouldForward(name, connectionTokens) {
			continue
		}
		for _, value := range values {
			yield(name, value)
		}
	}
	r.yieldForwardedFields(yield)
}

// ShouldForward reports whether a header or trailer field from the caller is forwarded unchanged.
func (r *Request) ShouldForward(name string) bool {
	return r.shouldForward(name, r.Header["Connection"])
}

func (r *Request) shouldForward(name string, connectionTokens []string) bool {
	return !IsHopByHop(name) && !IsReserved(name) && !isSetByEdge(name) &&
		(r.FromTrustedProxy || !IsForwardingHeader(name)) &&
		!ContainsToken(connectionTokens, name)
}

// yieldForwardedFields yields the X-Forwarded-* and Forwarded fields. Incoming values are kept only if they
// come from a trusted proxy or a relay.
func (r *Request) yieldForwardedFields(yield func(name, value string)) {
	var proxyHeader Header
	if r.FromTrustedProxy || r.FromRelay {
		proxyHeader = r.Header
	}
	if r.PeerIP != "" {
		chain := r.PeerIP
		if priorHops := proxyHeader["X-Forwarded-For"]; len(priorHops) > 0 {
			chain = strings.Join(priorHops, ", ") + ", " + r.PeerIP
		}
		yield("X-Forwarded-For", chain)
	}
	proto := "http"
	if r.IsTLS {
		proto = "https"
	}
	yieldOrDefault(proxyHeader, "X-Forwarded-Host", r.Host, yield)
	yieldOrDefault(proxyHeader, "X-Forwarded-Proto", proto, yield)
	if prefix := JoinPrefix(r.ProxyPrefix(), r.Prefix); prefix != "" {
		yield("X-Forwarded-Prefix", prefix)
	}
	if r.FromTrustedProxy {
		yieldOrDefault(proxyHeader, "Forwarded", "", yield)
	}
}

// yieldOrDefault yields the values of the named field in proxyHeader. If the field is absent, it yields
// defaultValue instead, unless that is empty.
func yieldOrDefault(proxyHeader Header, name, defaultValue string, yield func(name, defaultValue string)) {
	values, isPresent := proxyHeader[name]
	for _, v := range values {
		yield(name, v)
	}
	if !isPresent && defaultValue != "" {
		yield(name, defaultValue)
	}
}

// ProxyPrefix returns the path under which a trusted proxy exposes this edge, or "" if there is none.
func (r *Request) ProxyPrefix() string {
	if values := r.Header["X-Forwarded-Prefix"]; r.FromTrustedProxy && len(values) > 0 {
		return values[0]
	}
	return ""
}

// JoinPrefix joins the path prefix of a proxy in front with the edge's own prefix.
func JoinPrefix(proxyPrefix, prefix string) string {
	if proxyPrefix == "" {
		return prefix
	}
	proxyPrefix = strings.TrimRight(proxyPrefix, "/")
	if prefix == RootPrefix && proxyPrefix != "" {
		return proxyPrefix
	}
	return proxyPrefix + prefix
}

// RootPrefix is the prefix of a function that is called by a host name of its own.
const RootPrefix = "/"

// UpstreamPath returns the path that the function sees and its X-Forwarded-Prefix. path is the raw path after
// the function's name, and prefix is the one under which the caller reached the function. With
// SlimFaas/KeepPrefix the function gets the full path and no prefix, because frameworks would otherwise add
// the prefix to links twice.
func UpstreamPath(spec *function.Specification, name, prefix, path string) (upstreamPath, forwardedPrefix string) {
	if !spec.KeepPrefix || prefix == RootPrefix {
		return path, prefix
	}
	return "/function/" + name + path, ""
}

// UpstreamHost returns the Host to send to the function. That is the requested host if the function owns it or sets
// SlimFaas/PreserveHost, and otherwise the replica's address (host:port), as in SlimFaas for .NET.
func UpstreamHost(spec *function.Specification, requestedHost, replicaAddr string) string {
	if requestedHost != "" && (spec.PreserveHost || spec.OwnsHost(requestedHost)) {
		return requestedHost
	}
	return replicaAddr
}

// IsReserved reports whether a field name is reserved for SlimFaas. Underscores count as hyphens, because
// CGI, WSGI and PHP servers do not distinguish them.
func IsReserved(name string) bool {
	const prefix, xPrefix = "slimfaas-", "x-slimfaas-"
	return hasFieldPrefix(name, prefix) || hasFieldPrefix(name, xPrefix)
}

// hasFieldPrefix reports whether name starts with the lower-case prefix, ignoring case and treating
// underscores as hyphens.
func hasFieldPrefix(name, prefix string) bool {
	if len(name) < len(prefix) {
		return false
	}
	for i := range len(prefix) {
		c := name[i]
		switch {
		case c >= 'A' && c <= 'Z':
			c += 'a' - 'A'
		case c == '_':
			c = '-'
		}
		if c != prefix[i] {
			return false
		}
	}
	return true
}

// IsHopByHop reports whether the canonical field name applies to a single connection (RFC 9110 §7.6.1) or to
// the body framing on it.
func IsHopByHop(name string) bool {
	switch name {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer",
		"Transfer-Encoding", "Upgrade", "Http2-Settings":
		return true
	}
	return false
}

// isSetByEdge reports whether the edge writes the field itself, so that the caller's value is dropped. It
// also matches spellings such as X_Forwarded_For, which some servers would confuse with the edge's field.
func isSetByEdge(name string) bool {
	switch name {
	case "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Prefix", "Forwarded",
		"Content-Length", "Host":
		return true
	}
	return strings.IndexByte(name, '_') >= 0 && IsForwardingHeader(name)
}

// IsForwardingHeader reports whether a field describes the original client, such as X-Forwarded-Port,
// X-Forwarded-Ssl or X-Real-IP. Frameworks trust these fields, so only a trusted proxy may send them.
func IsForwardingHeader(name string) bool {
	return hasFieldPrefix(name, "x-forwarded-") || name == "Forwarded" ||
		(len(name) == len("x-real-ip") && hasFieldPrefix(name, "x-real-ip"))
}

// ContainsToken reports whether any of the comma-separated lists contains name, ignoring case.
func ContainsToken(lists []string, name string) bool {
	for _, list := range lists {
		if len(list) < len(name) { // spares most field names the search in "keep-alive" or "close"
			continue
		}
		for item := range strings.SplitSeq(list, ",") {
			if strings.EqualFold(strings.TrimSpace(item), name) {
				return true
			}
		}
	}
	return false
}
