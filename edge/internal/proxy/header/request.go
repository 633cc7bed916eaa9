// Package header has the rules for headers and paths: what a function sees of its caller's request, and what the caller sees of
// the function's answer. Sync calls, async calls and events follow the same rules. Pure.
package header

import (
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Header has the fields of a message by their canonical names, as http.Header does.
type Header = map[string][]string

// Request is what the rules need to know of a request as its caller sent it.
type Request struct {
	Header Header
	// Host is the name by which the caller called, with its port if it sent one.
	Host string
	// Peer is the address at the other end of the connection, without its port. Empty: it is not known.
	Peer string
	// Secure says that the request came by TLS.
	Secure bool
	// Proxied says that the peer is a trusted proxy: what it says of the caller (X-Forwarded-*, Forwarded) goes on.
	Proxied bool
	// Prefix is the path under which the caller reached the function: /function/NAME, or / by a host name of the function's
	// own. Empty: the function is told of none.
	Prefix string
}

// Fields calls yield with each header field that the function is sent. Host and the framing of the body are not among them:
// whoever writes the message gives these. A field with several lines comes line by line.
func (r *Request) Fields(yield func(name, value string)) {
	connection := r.Header["Connection"]
	for name, values := range r.Header {
		if !r.passes(name, connection) {
			continue
		}
		for _, value := range values {
			yield(name, value)
		}
	}
	r.forwarded(yield)
}

// Passes says whether a field of the caller's goes on as it is. The fields behind a body follow the same rule.
func (r *Request) Passes(name string) bool { return r.passes(name, r.Header["Connection"]) }

func (r *Request) passes(name string, connection []string) bool {
	return !Hop(name) && !Ours(name) && !forwarding(name) && (r.Proxied || !OfProxies(name)) && !Listed(connection, name)
}

// forwarded says who called, and by which way. What a stranger said of that is left out.
func (r *Request) forwarded(yield func(name, value string)) {
	var before Header // what a trusted proxy said; nil: there is none
	if r.Proxied {
		before = r.Header
	}
	if r.Peer != "" {
		chain := r.Peer
		if earlier := before["X-Forwarded-For"]; len(earlier) > 0 {
			chain = strings.Join(earlier, ", ") + ", " + r.Peer
		}
		yield("X-Forwarded-For", chain)
	}
	proto := "http"
	if r.Secure {
		proto = "https"
	}
	keepOr(before, "X-Forwarded-Host", r.Host, yield)
	keepOr(before, "X-Forwarded-Proto", proto, yield)
	if prefix := JoinPrefix(r.PrefixBefore(), r.Prefix); prefix != "" {
		yield("X-Forwarded-Prefix", prefix)
	}
	keepOr(before, "Forwarded", "", yield)
}

// keepOr yields the field as it was, or else the value if there is one.
func keepOr(before Header, name, value string, yield func(name, value string)) {
	values, kept := before[name]
	for _, v := range values {
		yield(name, v)
	}
	if !kept && value != "" {
		yield(name, value)
	}
}

// PrefixBefore is the path under which a trusted proxy in front shows this edge; empty: there is none.
func (r *Request) PrefixBefore() string {
	if values := r.Header["X-Forwarded-Prefix"]; r.Proxied && len(values) > 0 {
		return values[0]
	}
	return ""
}

// JoinPrefix puts the prefix of a proxy in front before one of ours.
func JoinPrefix(before, prefix string) string {
	if before == "" {
		return prefix
	}
	before = strings.TrimRight(before, "/")
	if prefix == Root && before != "" {
		return before
	}
	return before + prefix
}

// Root is the prefix of a function that is called by a host name of its own.
const Root = "/"

// Seen gives the path that the function sees, and the prefix that it is told of (X-Forwarded-Prefix). path is raw and behind the
// function's name, and prefix is the one under which the caller reached it. With SlimFaas/KeepPrefix the function sees whole
// paths and is told of no prefix: frameworks would put it before their links a second time.
func Seen(spec *function.Specification, name, prefix, path string) (seen, told string) {
	if !spec.KeepPrefix || prefix == Root {
		return path, prefix
	}
	return "/function/" + name + path, ""
}

// Host is the name that the function sees as Host: the one it was called by where it is the function's own, or where
// SlimFaas/PreserveHost asks for it; else the address of its replica (host:port), as upstream has it.
func Host(spec *function.Specification, asked, replica string) string {
	if asked != "" && (spec.PreserveHost || spec.OwnsHost(asked)) {
		return asked
	}
	return replica
}

// Ours says whether a field is reserved for SlimFaas. Servers that hand fields to programs as variables (CGI, WSGI, PHP) take
// an underscore for a hyphen, and so do we.
func Ours(name string) bool {
	const prefix, extended = "slimfaas-", "x-slimfaas-"
	return hasPrefix(name, prefix) || hasPrefix(name, extended)
}

// hasPrefix compares without case; prefix is in lower case, and its hyphens may be underscores in name.
func hasPrefix(name, prefix string) bool {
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

// Hop says whether a field belongs to one connection (RFC 9110 §7.6.1), or to the framing of the body on it, which is written
// anew on the next. The name is canonical.
func Hop(name string) bool {
	switch name {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Te", "Trailer",
		"Transfer-Encoding", "Upgrade", "Http2-Settings":
		return true
	}
	return false
}

// forwarding says whether a field is one that forwarded writes, or whoever writes the message.
func forwarding(name string) bool {
	switch name {
	case "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Prefix", "Forwarded", "Content-Length", "Host":
		return true
	}
	return strings.IndexByte(name, '_') >= 0 && OfProxies(name)
}

// OfProxies says whether a field tells of the caller what only a proxy can know: X-Forwarded-Port, X-Forwarded-Ssl, X-Real-IP and the like.
// Frameworks believe these fields, whatever their name, so nobody may send them but a trusted proxy.
func OfProxies(name string) bool {
	return hasPrefix(name, "x-forwarded-") || name == "Forwarded" || len(name) == len("x-real-ip") && hasPrefix(name, "x-real-ip")
}

// Listed says whether comma-separated lists have the name, in any case.
func Listed(lists []string, name string) bool {
	for _, list := range lists {
		for item := range strings.SplitSeq(list, ",") {
			if strings.EqualFold(strings.TrimSpace(item), name) {
				return true
			}
		}
	}
	return false
}
