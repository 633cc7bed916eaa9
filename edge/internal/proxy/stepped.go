package proxy

import (
	"bytes"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// Limits on a SteppedCall.
const (
	// MaxSteppedResponse is the maximum size of a response, including its header, in bytes.
	MaxSteppedResponse = 32 << 10
	// SteppedTimeout is the maximum wait for the response. It is shorter than any function's timeout.
	SteppedTimeout = 500 * time.Millisecond
)

// qualifiesForStepping reports whether the call that ended with resp could have been a SteppedCall.
func (x *exchange) qualifiesForStepping(resp *http.Response) bool {
	return x.body == nil && !resp.Close && resp.ContentLength >= 0 && resp.ContentLength < MaxSteppedResponse &&
		time.Since(x.Start) < SteppedTimeout && !x.lease.Function.HasWorkers()
}

// SteppedCall is the non-blocking form of Forwarder.Serve for code that does its own socket I/O, such as the
// event loop. It handles only simple, fully buffered requests and responses. Any other call must continue in
// Serve, with Call.Sent set if the request was already written.
//
// A SteppedCall is reused for one call after another, each going through Begin, AppendRequest and
// AppendResponse. The header rules are deterministic, so it caches the last header in each direction together
// with its inputs.
type SteppedCall struct {
	x            exchange
	fields       func(yield func(name, value string)) // x.yieldHeaderFields, bound once
	encoder      upstream.Encoder
	parser       http1.Responses
	w            *http1.ResponseWriter
	sink         bufferConn // receives what w writes
	lastRequest  requestHeaderCache
	lastResponse responseHeaderCache
}

// requestHeaderCache holds the last encoded request header and the inputs, other than the request, that
// determined it.
type requestHeaderCache struct {
	spec    *function.Specification
	address string
	encoded []byte
}

// responseHeaderCache holds the last encoded response header and all inputs that determined it.
type responseHeaderCache struct {
	received []byte // empty if nothing is cached
	rewriter header.LocationRewriter
	preset   http.Header // fields that the edge set before forwarding
	dateUnix int64       // the second in the Date field
	encoded  []byte
	ResponseInfo
}

// ResponseInfo describes a response parsed by AppendResponse.
type ResponseInfo struct {
	// Status is 0 if the response is incomplete or not simple.
	Status int
	// Size is the length in bytes of a simple response as the replica sends it, and BodySize is the body's
	// share.
	Size, BodySize int
}

// bufferConn is a net.Conn that collects what is written to it.
type bufferConn struct {
	net.Conn // nil; a fully buffered response needs only Write
	bytes    []byte
}

func (c *bufferConn) Write(p []byte) (int, error) {
	c.bytes = append(c.bytes, p...)
	return len(p), nil
}

// neverShuttingDown is the shutdown flag for all stepped responses. It stays false, because a server that
// shuts down first takes its connections back from the event loop.
var neverShuttingDown atomic.Bool

// NewSteppedCall returns a SteppedCall that is ready for Begin.
func NewSteppedCall() *SteppedCall {
	s := &SteppedCall{lastResponse: responseHeaderCache{preset: http.Header{}}}
	s.fields, s.w = s.x.yieldHeaderFields, http1.NewResponseWriter(&s.sink, &neverShuttingDown)
	return s
}

// Begin starts the next call and returns the writer to pass to the admission checks. Only the header fields
// set on the writer are used.
func (s *SteppedCall) Begin() http.ResponseWriter {
	s.w.Drop()
	s.w.Reset()
	s.sink.bytes = nil
	return s.w
}

// AppendRequest appends to b the request to send to the call's replica, and returns its connection reuse
// policy. repeated indicates that r equals the previous request except for the content of its body.
func (s *SteppedCall) AppendRequest(
	b []byte, r *http.Request, c *Call, repeated bool,
) (_ []byte, want upstream.ReusePolicy) {
	x, last, lease := &s.x, &s.lastRequest, c.First
	if spec := lease.Function.Spec(); !repeated || spec != last.spec || lease.Address != last.address {
		*x = exchange{Call: *c, lease: lease, inbound: r, inlineBody: http1.BodyOf(r)}
		x.initHeaderRules(r)
		reqHeader := x.requestHeader(s.fields)
		reqHeader.Body = nil
		*last = requestHeaderCache{spec: spec, address: lease.Address, encoded: s.encoder.Append(last.encoded[:0], reqHeader)}
	}
	x.lease, x.respHeader = lease, s.w.Header()
	return append(append(b, last.encoded...), x.inlineBody...), upstream.ReusePolicyFor(r.Method, x.inlineBody != nil)
}

// AppendResponse appends to b the response for the caller, provided that received holds exactly one simple
// response from the replica. It does not end the lease.
func (s *SteppedCall) AppendResponse(b, received []byte, now time.Time) ([]byte, ResponseInfo) {
	x, last := &s.x, &s.lastResponse
	x.rewriter.Replica = x.lease.Address
	if len(received) == last.Size && last.matches(received, x, now) {
		x.lease.MarkResponded()
		return append(append(b, last.encoded...), received[len(last.received):]...), last.ResponseInfo
	}
	resp, size := s.parser.Read(received) //nolint:bodyclose // the body is a slice of received
	if resp == nil || size != len(received) {
		return b, ResponseInfo{Size: size}
	}
	clear(last.preset)
	maps.Copy(last.preset, x.respHeader)
	s.sink.bytes = b
	_ = x.processResponseHeader(resp.Header) // cannot fail without a timer
	_, _ = relayBuffered(s.w, resp)          // writes to the sink cannot fail
	s.w.End()
	out := s.sink.bytes
	s.sink.bytes = nil
	body := len(http1.BufferedBody(resp.Body))
	last.ResponseInfo = ResponseInfo{Status: resp.StatusCode, Size: size, BodySize: body}
	last.received, last.rewriter, last.dateUnix = last.received[:0], x.rewriter, now.Unix()
	if x.OnResponse == nil {
		last.received = append(last.received, received[:size-body]...)
		last.encoded = append(last.encoded[:0], out[len(b):len(out)-body]...)
	}
	return out, last.ResponseInfo
}

// matches reports whether the cached header is valid for the received response.
func (h *responseHeaderCache) matches(received []byte, x *exchange, now time.Time) bool {
	return len(h.received) > 0 && bytes.HasPrefix(received, h.received) && x.OnResponse == nil &&
		h.rewriter == x.rewriter &&
		h.dateUnix == now.Unix() && maps.EqualFunc(h.preset, x.respHeader, slices.Equal)
}
