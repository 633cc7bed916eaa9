// Package storedrequest turns a caller's request into a value that can be stored, shared with other edges, and sent
// to a replica later. Async calls and events both use it.
//
// It reads request bodies within size, memory and time limits. Its Transport sends a stored request unchanged
// and only once, except that it follows a redirect that merely adds or removes a trailing slash.
//
// Such a redirect must have the status 301, 307 or 308, or for GET and HEAD also 302.
package storedrequest

import (
	"cmp"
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

// Headers that a function receives with an async call. Their spelling is that of SlimFaas for .NET, which
// calls a queued call an "element" and an attempt a "try". The letter case is kept too, because some clients
// compare it.
const (
	// HeaderCallID is the ID of the async call.
	HeaderCallID = "SlimFaas-Element-Id"
	// HeaderLastTry tells the function whether this attempt is the last one.
	HeaderLastTry = "Slimfaas-Last-Try"
	// HeaderTryNumber is the number of the attempt.
	HeaderTryNumber = "SlimFaas-Try-Number"
	// HeaderAcceptedAt is the time at which the call was accepted, in Unix milliseconds.
	HeaderAcceptedAt = "SlimFaas-Accepted-At"
)

// HeaderEvent carries the query-escaped name of an event on its way to a worker.
const HeaderEvent = "Slimfaas-Event"

// hostHeaderName stores the caller's Host among the stored headers. It cannot clash, because net/http removes Host
// from Request.Header.
const hostHeaderName = "Host"

// NewStoredRequest converts a request whose body has been read. path and query are still percent-encoded.
// routePrefix is the part of the URL path that selected the function, and path is the remainder. The
// X-Forwarded-* headers are computed here, by the same rules as for sync calls, but the path and Host that
// the function sees are decided only when the request is sent.
func NewStoredRequest(
	r *http.Request, path, query string, body []byte, routePrefix string, fromTrustedProxy bool,
) *wire.StoredRequest {
	return newStoredRequest(r, path, query, body, header.Request{Prefix: routePrefix, FromTrustedProxy: fromTrustedProxy})
}

// NewRelayedRequest is like NewStoredRequest, for a request that a trusted replica has sent to a function's port.
func NewRelayedRequest(r *http.Request, path, query string, body []byte) *wire.StoredRequest {
	return newStoredRequest(r, path, query, body, header.Request{Prefix: header.RootPrefix, FromRelay: true})
}

// newStoredRequest completes request from r, and converts it.
func newStoredRequest(r *http.Request, path, query string, body []byte, request header.Request) *wire.StoredRequest {
	request.PeerIP, _, _ = net.SplitHostPort(r.RemoteAddr) // empty if the address is unknown
	request.Header = r.Header
	request.Host = r.Host
	request.IsTLS = r.TLS != nil
	fields := newHeaderBuilder(len(r.Header) + maxAddedFields)
	if r.Host != "" {
		fields.add(hostHeaderName, r.Host)
	}
	request.YieldFields(func(name, value string) {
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
		headers:       make([]*wire.Header, 0, capacity),
		headerStorage: make([]wire.Header, capacity),
		valueStorage:  make([]string, 0, capacity),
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
	field.Name = name
	field.Values = h.valueStorage[n : n+1 : n+1]
	h.headers = append(h.headers, field)
}

func (h *headerBuilder) sortedHeaders() []*wire.Header {
	slices.SortFunc(h.headers, func(a, b *wire.Header) int { return strings.Compare(a.GetName(), b.GetName()) })
	return h.headers
}

// storableResponseHeaders returns the end-to-end headers of a function's response, sorted by name.
func storableResponseHeaders(h http.Header) []*wire.Header {
	var storable []*wire.Header
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if !header.IsHopByHop(name) && !header.IsReserved(name) && !header.ContainsToken(h["Connection"], name) &&
			name != "Content-Length" {
			storable = append(storable, &wire.Header{Name: name, Values: h[name]})
		}
	}
	return storable
}

// WithoutCredentials returns a shallow copy of stored without the Authorization and Cookie headers.
func WithoutCredentials(stored *wire.StoredRequest) *wire.StoredRequest {
	return &wire.StoredRequest{
		Method: stored.GetMethod(),
		Path:   stored.GetPath(),
		Query:  stored.GetQuery(),
		Body:   stored.GetBody(),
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
	// SpeaksH2C is true if the port speaks HTTP/2 without TLS.
	SpeaksH2C bool
	// ReplicaStatus, if not nil, reports whether the replica may still be called.
	ReplicaStatus interface{ Usable() bool }
	// OnConnect, if not nil, is called when the replica has accepted the connection.
	OnConnect func()
}

// TargetOf returns the Target for the replica that the load balancer has reserved (leased) for a request.
func TargetOf(lease *replica.Lease) Target {
	return Target{
		Function:      lease.Function.Name(),
		Spec:          lease.Function.Spec(),
		Address:       lease.Address,
		SpeaksH2C:     lease.SpeaksH2C(),
		ReplicaStatus: lease.Replica,
		OnConnect:     lease.MarkReached,
	}
}

// outboundRequest holds the host, path and forwarding data with which a stored request is sent to a replica.
type outboundRequest struct {
	host, path       string
	forwardedPrefix  string // X-Forwarded-Prefix; empty if there is none
	forwardedHost    string // X-Forwarded-Host; empty if there is none
	followedRedirect bool   // path is the result of a trailing-slash redirect
	locationRewriter header.LocationRewriter
}

// newOutboundRequest applies the function's current annotations, not those from when the call was accepted. A
// call that failed because of a missing annotation thus succeeds when an operator retries it.
func (t Target) newOutboundRequest(stored *wire.StoredRequest) *outboundRequest {
	callerHost, forwardedPrefix := headerValue(stored, hostHeaderName), headerValue(stored, "X-Forwarded-Prefix")
	prefix := ""
	host := header.UpstreamHost(t.Spec, callerHost, t.Address)
	if t.Spec.OwnsHost(callerHost) || headerValue(stored, edgePortHeaderName) != "" {
		prefix, host = header.RootPrefix, cmp.Or(callerHost, host)
	}
	if !hasCaller(stored) {
		host = cmp.Or(t.Spec.PrimaryHost(), host)
	}
	o := &outboundRequest{host: host, path: stored.GetPath(), forwardedPrefix: forwardedPrefix}
	o.forwardedHost = headerValue(stored, "X-Forwarded-Host")
	if !strings.HasPrefix(o.path, "/") {
		o.path = "/" + o.path
	}
	if upstreamPath, _ := header.UpstreamPath(t.Spec, t.Function, prefix, o.path); upstreamPath != o.path {
		o.forwardedPrefix = strings.TrimSuffix(forwardedPrefix, upstreamPath[:len(upstreamPath)-len(o.path)])
		o.path = upstreamPath
	}
	o.locationRewriter = header.LocationRewriter{ReplicaAddr: t.Address, Host: callerHost, FixPaths: t.Spec.FixPaths}
	if o.forwardedPrefix != header.RootPrefix {
		o.locationRewriter.Prefix = o.forwardedPrefix
	}
	return o
}

// hasCaller reports whether an edge has received the request. Scheduled calls and job callbacks come from the queue.
func hasCaller(stored *wire.StoredRequest) bool {
	return headerValue(stored, hostHeaderName) != "" || headerValue(stored, "X-Forwarded-Proto") != ""
}

func headerValue(stored *wire.StoredRequest, name string) string {
	for _, h := range stored.GetHeaders() {
		if h.GetName() == name && len(h.GetValues()) > 0 {
			return h.GetValues()[0]
		}
	}
	return ""
}

// buildRequestHeader returns the request line and header for the replica. Path and query are sent byte for
// byte. Fields in extraHeaders override those of the stored request.
func (o *outboundRequest) buildRequestHeader(
	stored *wire.StoredRequest, extraHeaders http.Header,
) upstream.RequestHeader {
	target := o.path
	if query := stored.GetQuery(); query != "" {
		target += "?" + query
	}
	return upstream.RequestHeader{
		Method: stored.GetMethod(),
		Target: target,
		Host:   o.host,
		YieldFields: func(yield func(name, value string)) {
			for _, h := range stored.GetHeaders() {
				name := textproto.CanonicalMIMEHeaderKey(h.GetName())
				if header.IsHopByHop(name) || name == hostHeaderName || name == "Content-Length" || name == "X-Forwarded-Prefix" ||
					name == edgePortHeaderName || extraHeaders[name] != nil {
					continue
				}
				switch h.GetName() {
				case wire.HeaderStreamName, wire.HeaderStreamMessageID, wire.HeaderOrderingKey, wire.HeaderScheduledAt,
					headerProducerExecutionID, headerProducerTryNumber, headerProducerAttemptID:
					name = h.GetName() // some clients compare the letter case
				}
				for _, value := range h.GetValues() {
					yield(name, value)
				}
			}
			if o.forwardedPrefix != "" {
				yield("X-Forwarded-Prefix", o.forwardedPrefix)
			}
			for name, values := range extraHeaders {
				for _, value := range values {
					yield(name, value)
				}
			}
		},
	}
}
