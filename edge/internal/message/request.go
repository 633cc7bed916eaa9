// Package message turns a caller's request into a value that can be stored, shared with other edges, and sent
// to a replica later. Async calls and events both use it.
//
// It reads request bodies within size, memory and time limits. Its Transport sends a stored request unchanged
// and only once, except that it follows a redirect that merely adds or removes a trailing slash.
package message

import (
	"maps"
	"net"
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Headers that a function receives with an async call. Their case is that of SlimFaas for .NET, because some
// clients compare it.
const (
	HeaderElementID = "SlimFaas-Element-Id"
	HeaderLastTry   = "Slimfaas-Last-Try"
	HeaderTryNumber = "SlimFaas-Try-Number"
	// HeaderAcceptedAt is the time at which the call was accepted, in Unix milliseconds.
	HeaderAcceptedAt = "SlimFaas-Accepted-At"
)

// HeaderEvent carries the query-escaped name of an event on its way to a worker.
const HeaderEvent = "Slimfaas-Event"

// hostField stores the caller's Host among the stored headers. It cannot clash, because net/http removes Host
// from Request.Header.
const hostField = "Host"

// NewStoredRequest converts a request whose body has been read. path and query are raw, and path is the part
// after the function's name. The forwarding headers that describe the caller are fixed here, by the same
// rules as for sync calls. The path and Host that the function sees are decided only when the request is
// sent.
func NewStoredRequest(
	r *http.Request, path, query string, body []byte, prefix string, viaProxy bool,
) *wire.StoredRequest {
	peer, _, _ := net.SplitHostPort(r.RemoteAddr) // empty if the address is unknown
	request := header.Request{
		Header: r.Header, Host: r.Host, Peer: peer, Secure: r.TLS != nil, Proxied: viaProxy, Prefix: prefix,
	}
	fields := newHeaderBuilder(len(r.Header) + maxAddedFields)
	if r.Host != "" {
		fields.add(hostField, r.Host)
	}
	request.Fields(func(name, value string) {
		if name != "Expect" { // the body has been read
			fields.add(name, value)
		}
	})
	if query == "" && strings.HasSuffix(r.RequestURI, "?") {
		path += "?" // an empty query differs from no query
	}
	return &wire.StoredRequest{Method: r.Method, Path: path, Query: query, Headers: fields.sortedHeaders(), Body: body}
}

// maxAddedFields is the maximum number of header fields that NewStoredRequest adds.
const maxAddedFields = 6

// headerBuilder builds a list of wire.Header with few allocations. Nearly all fields have a single value, so
// the fields and their first values come from preallocated slices.
type headerBuilder struct {
	headers       []*wire.Header
	headerStorage []wire.Header
	valueStorage  []string
}

func newHeaderBuilder(capacity int) *headerBuilder {
	return &headerBuilder{
		headers: make([]*wire.Header, 0, capacity), headerStorage: make([]wire.Header, capacity),
		valueStorage: make([]string, 0, capacity),
	}
}

// add adds one value. The values of a field must be added consecutively.
func (h *headerBuilder) add(name, value string) {
	n := len(h.headers)
	if n > 0 && h.headers[n-1].GetName() == name {
		h.headers[n-1].Values = append(h.headers[n-1].Values, value)
		return
	}
	h.valueStorage = append(h.valueStorage, value)
	field := &h.headerStorage[n]
	field.Name, field.Values = name, h.valueStorage[n:n+1:n+1]
	h.headers = append(h.headers, field)
}

func (h *headerBuilder) sortedHeaders() []*wire.Header {
	slices.SortFunc(h.headers, func(a, b *wire.Header) int { return strings.Compare(a.GetName(), b.GetName()) })
	return h.headers
}

// storableResponseHeaders returns the end-to-end headers of a function's response, sorted by name.
func storableResponseHeaders(h http.Header) []*wire.Header {
	var kept []*wire.Header
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if !header.IsHopByHop(name) && !header.IsReserved(name) && !header.ContainsToken(h["Connection"], name) &&
			name != "Content-Length" {
			kept = append(kept, &wire.Header{Name: name, Values: h[name]})
		}
	}
	return kept
}

// WithoutCredentials returns a shallow copy of stored without the Authorization and Cookie headers.
func WithoutCredentials(stored *wire.StoredRequest) *wire.StoredRequest {
	return &wire.StoredRequest{
		Method: stored.GetMethod(), Path: stored.GetPath(), Query: stored.GetQuery(), Body: stored.GetBody(),
		Headers: slices.DeleteFunc(slices.Clone(stored.GetHeaders()), func(h *wire.Header) bool {
			return h.GetName() == "Authorization" || h.GetName() == "Cookie"
		}),
	}
}

// Target is the replica to which a stored request is sent.
type Target struct {
	Function string
	Spec     *function.Specification
	Address  string // host:port
	// Known, if not nil, reports whether the replica may still be called.
	Known interface{ Usable() bool }
	// OnConnect, if not nil, is called when the replica has accepted the connection.
	OnConnect func()
}

// TargetOf returns the Target for the replica of a lease.
func TargetOf(lease *replica.Lease) Target {
	return Target{
		Function: lease.Function.Name(), Spec: lease.Function.Spec(), Address: lease.Address, Known: lease.Replica,
		OnConnect: lease.MarkReached,
	}
}

// requestView is a stored request's host and path as the function sees them, together with the public
// location under which the caller reaches the function.
type requestView struct {
	host, path       string
	forwardedPrefix  string // X-Forwarded-Prefix; empty if there is none
	forwardedHost    string // X-Forwarded-Host; empty if there is none
	followedRedirect bool   // path is the result of a trailing-slash redirect
	rewriter         header.LocationRewriter
}

// newView computes the view from the function's current annotations, not those at the time of the accept. A
// call that failed because of a missing annotation thus succeeds when it is redriven.
func (to Target) newView(stored *wire.StoredRequest) *requestView {
	callerHost, forwardedPrefix := headerValue(stored, hostField), headerValue(stored, "X-Forwarded-Prefix")
	prefix := ""
	if to.Spec.OwnsHost(callerHost) {
		prefix = header.Root
	}
	s := &requestView{
		host: header.Host(to.Spec, callerHost, to.Address), path: stored.GetPath(), forwardedPrefix: forwardedPrefix,
	}
	s.forwardedHost = headerValue(stored, "X-Forwarded-Host")
	if !strings.HasPrefix(s.path, "/") {
		s.path = "/" + s.path
	}
	if seen, _ := header.UpstreamPath(to.Spec, to.Function, prefix, s.path); seen != s.path {
		s.forwardedPrefix = strings.TrimSuffix(forwardedPrefix, seen[:len(seen)-len(s.path)])
		s.path = seen
	}
	s.rewriter = header.LocationRewriter{Replica: to.Address, Host: callerHost, FixPaths: to.Spec.FixPaths}
	if s.forwardedPrefix != header.Root {
		s.rewriter.Prefix = s.forwardedPrefix
	}
	return s
}

func headerValue(stored *wire.StoredRequest, name string) string {
	for _, h := range stored.GetHeaders() {
		if h.GetName() == name && len(h.GetValues()) > 0 {
			return h.GetValues()[0]
		}
	}
	return ""
}

// buildHead returns the request line and header for the replica. Path and query are sent byte for byte.
// Fields in extra override those of the stored request.
func (v *requestView) buildHead(stored *wire.StoredRequest, extra http.Header) upstream.RequestHeader {
	target := v.path
	if query := stored.GetQuery(); query != "" {
		target += "?" + query
	}
	return upstream.RequestHeader{Method: stored.GetMethod(), Target: target, Host: v.host, Fields: func(
		yield func(name, value string),
	) {
		for _, h := range stored.GetHeaders() {
			name := textproto.CanonicalMIMEHeaderKey(h.GetName())
			if header.IsHopByHop(name) || name == hostField || name == "Content-Length" || name == "X-Forwarded-Prefix" ||
				extra[name] != nil {
				continue
			}
			for _, value := range h.GetValues() {
				yield(name, value)
			}
		}
		if v.forwardedPrefix != "" {
			yield("X-Forwarded-Prefix", v.forwardedPrefix)
		}
		for name, values := range extra {
			for _, value := range values {
				yield(name, value)
			}
		}
	}}
}
