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

// Limits on a call that the event loop serves. A call that exceeds them continues on a goroutine.
const (
	// MaxEventLoopResponseBytes is the maximum size of a response, including its header, in bytes.
	MaxEventLoopResponseBytes = 32 << 10
	// EventLoopResponseTimeout is the maximum wait for the response. It is shorter than any function's timeout.
	EventLoopResponseTimeout = 500 * time.Millisecond
)

// qualifiesForEventLoop reports whether the call that ended with resp was small and fast enough for the event
// loop to serve the connection's next calls.
func (x *exchange) qualifiesForEventLoop(resp *http.Response) bool {
	return x.body == nil && !resp.Close && resp.ContentLength >= 0 && resp.ContentLength < MaxEventLoopResponseBytes &&
		time.Since(x.Start) < EventLoopResponseTimeout && !x.lease.Function.HasWorkers()
}

// CallCodec encodes a request for a replica and translates its response for the caller, as Forwarder.Serve
// does, but without any I/O. It is for the event loop, which does its own socket I/O. It handles only simple
// messages: fully buffered ones with a known length. Any other call must continue in Serve, with
// Call.SentExchange set if the request was already written.
//
// A CallCodec is reused for one call after another, each going through ResetResponseWriter, AppendRequest and
// AppendResponse. Header rewriting is deterministic, so it caches the last header in each direction together
// with its inputs.
type CallCodec struct {
	exchange     exchange
	yieldFields  func(yield func(name, value string)) // exchange.yieldHeaderFields, bound once
	encoder      upstream.Encoder
	parser       http1.ResponseParser
	writer       *http1.ResponseWriter
	output       bufferConn // receives what writer writes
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
	receivedHeader []byte // empty if nothing is cached
	rewriter       header.LocationRewriter
	edgeHeader     http.Header // fields that the edge set before forwarding
	dateUnix       int64       // the second in the Date field
	encoded        []byte
	ResponseInfo
}

// ResponseInfo describes a response parsed by AppendResponse.
type ResponseInfo struct {
	// Status is 0 if the response is incomplete or not simple.
	Status int
	// ExpectedBytes is the total length of a simple response as the replica sends it, even if only a part has
	// arrived. BodyBytes is the length of its body.
	ExpectedBytes, BodyBytes int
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

// neverShuttingDown is the shutdown flag for all responses of a CallCodec. It stays false, because a server
// that shuts down first takes its connections back from the event loop.
var neverShuttingDown atomic.Bool

// NewCallCodec returns a CallCodec. Call ResetResponseWriter before each call.
func NewCallCodec() *CallCodec {
	s := &CallCodec{lastResponse: responseHeaderCache{edgeHeader: http.Header{}}}
	s.yieldFields, s.writer = s.exchange.yieldHeaderFields, http1.NewResponseWriter(&s.output, &neverShuttingDown)
	return s
}

// ResetResponseWriter prepares for the next call and returns the writer to pass to the edge's routing and
// access checks. Only the header fields that they set on the writer are used.
func (s *CallCodec) ResetResponseWriter() http.ResponseWriter {
	s.writer.Drop()
	s.writer.Reset()
	s.output.bytes = nil
	return s.writer
}

// AppendRequest appends to b the request to send to the call's replica, and returns its connection reuse
// policy. matchesCachedHeader indicates that r equals the previous request except for the content of its
// body.
func (s *CallCodec) AppendRequest(
	b []byte, r *http.Request, c *Call, matchesCachedHeader bool,
) (_ []byte, reuse upstream.ReusePolicy) {
	x, cache, lease := &s.exchange, &s.lastRequest, c.InitialLease
	if spec := lease.Function.Spec(); !matchesCachedHeader || spec != cache.spec || lease.Address != cache.address {
		*x = exchange{Call: *c, lease: lease, inbound: r, inlineBody: http1.BodyOf(r)}
		x.initHeaderRewriting(r)
		reqHeader := x.requestHeader(s.yieldFields)
		reqHeader.Body = nil
		*cache = requestHeaderCache{
			spec: spec, address: lease.Address, encoded: s.encoder.Append(cache.encoded[:0], reqHeader),
		}
	}
	x.lease, x.respHeader = lease, s.writer.Header()
	return append(append(b, cache.encoded...), x.inlineBody...), upstream.ReusePolicyFor(r.Method, x.inlineBody != nil)
}

// AppendResponse appends to b the response for the caller, provided that received holds exactly one simple
// response from the replica. It does not end the lease.
func (s *CallCodec) AppendResponse(b, received []byte, now time.Time) ([]byte, ResponseInfo) {
	x, cache := &s.exchange, &s.lastResponse
	x.rewriter.ReplicaAddr = x.lease.Address
	if len(received) == cache.ExpectedBytes && cache.matches(received, x, now) {
		x.lease.MarkResponded()
		return append(append(b, cache.encoded...), received[len(cache.receivedHeader):]...), cache.ResponseInfo
	}
	resp, size := s.parser.Read(received) //nolint:bodyclose // the body is a slice of received
	if resp == nil || size != len(received) {
		return b, ResponseInfo{ExpectedBytes: size}
	}
	clear(cache.edgeHeader)
	maps.Copy(cache.edgeHeader, x.respHeader)
	s.output.bytes = b
	_ = x.processResponseHeader(resp.Header)          // cannot fail without a timer
	_, _ = writeHeaderAndBufferedBody(s.writer, resp) // in-memory writes cannot fail
	s.writer.End()
	out := s.output.bytes
	s.output.bytes = nil
	bodySize := len(http1.BufferedBody(resp.Body))
	cache.ResponseInfo = ResponseInfo{Status: resp.StatusCode, ExpectedBytes: size, BodyBytes: bodySize}
	cache.receivedHeader, cache.rewriter, cache.dateUnix = cache.receivedHeader[:0], x.rewriter, now.Unix()
	if x.OnResponse == nil {
		cache.receivedHeader = append(cache.receivedHeader, received[:size-bodySize]...)
		cache.encoded = append(cache.encoded[:0], out[len(b):len(out)-bodySize]...)
	}
	return out, cache.ResponseInfo
}

// matches reports whether the cached header is valid for the received response.
func (h *responseHeaderCache) matches(received []byte, x *exchange, now time.Time) bool {
	return len(h.receivedHeader) > 0 && bytes.HasPrefix(received, h.receivedHeader) && x.OnResponse == nil &&
		h.rewriter == x.rewriter &&
		h.dateUnix == now.Unix() && maps.EqualFunc(h.edgeHeader, x.respHeader, slices.Equal)
}
