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
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// Limits on a call that the event loop serves. A call that exceeds them continues on a goroutine.
const (
	// MaxEventLoopHeaderBytes is the maximum size of a response header, in bytes.
	MaxEventLoopHeaderBytes = 32 << 10
	// EventLoopResponseTimeout is the maximum wait for the response header. It is shorter than any function's
	// timeout.
	EventLoopResponseTimeout = 500 * time.Millisecond
)

// qualifiesForEventLoop reports whether the event loop could have served the call that ended with resp, and so
// should serve the connection's next calls.
func (x *exchange) qualifiesForEventLoop(resp *http.Response) bool {
	hadSimpleBody := x.body == nil || (x.inbound.ContentLength > 0 && x.bodyComplete.Load())
	return hadSimpleBody && resp.ProtoMinor == 1 && (resp.ContentLength >= 0 || resp.TransferEncoding != nil) &&
		time.Since(x.Start) < EventLoopResponseTimeout && !x.lease.Function.HasWorkers()
}

// CallCodec encodes a request for a replica and translates its response for the caller, as Forwarder.Serve
// does, but without any I/O. It is for the event loop, which does its own socket I/O. It handles requests of
// known length, and the responses whose header http1.ResponseParser accepts. Any other call must continue in Serve,
// with Call.SentExchange set if the request's header was already written.
//
// A CallCodec is reused for one call after another. Each goes through ResetResponseWriter, AppendRequest and
// BeginResponse, and if that succeeds, through AppendBody for each read and finally EndCall.
type CallCodec struct {
	// Response describes the response so far. It is valid after BeginResponse has succeeded.
	Response ResponseInfo
	// OnMustClose is called from any goroutine when MustClose has become true. Set it before BeginResponse.
	OnMustClose func()

	kind           responseKind
	isTracked      bool // the response has not arrived in one piece
	exchange       exchange
	yieldFields    func(yield func(name, value string)) // exchange.yieldHeaderFields, bound once
	encoder        upstream.Encoder
	parser         http1.ResponseParser
	remainingBytes int64 // of the response body, or -1 if it is chunked
	chunks         upstream.ChunkDecoder
	writer         *http1.ResponseWriter
	output         outputConn // receives what writer writes
	lastHeader     translatedHeader
	unsentHeader   []byte // the header of a response with a length, until AppendBody returns it
}

// ResponseInfo describes a response that a CallCodec translates.
type ResponseInfo struct {
	Status     int
	BodyBytes  int64
	IsComplete bool
	// CanReuseReplicaConn and CanReuseCallerConn report, once the response is complete, whether each connection
	// can carry another request.
	CanReuseReplicaConn, CanReuseCallerConn bool
	ServerKeepsBody                         bool // see upstream.KeepsUnreadBody
}

// translatedHeader is the header of a response with a length, together with all inputs of its translation. The
// translation is deterministic, so the next response with the same inputs reuses it.
type translatedHeader struct {
	received   []byte      // empty if the header must not be reused
	edgeHeader http.Header // fields that the edge set before forwarding
	inputs     translationInputs

	encoded       []byte
	response      ResponseInfo
	contentLength int64
}

// translationInputs holds the comparable inputs of a translatedHeader.
type translationInputs struct {
	rewriter     header.LocationRewriter
	dateUnix     int64 // the second in the Date field
	protoMinor   int
	callerCloses bool
}

// maxCopiedPayloadBytes is the largest payload that is cheaper to copy than to write as a piece of its own.
const maxCopiedPayloadBytes = 2 << 10

// Output is a request or a part of a response, in three pieces: what precedes the payload, the payload, and
// what follows it. A small payload is copied into the first piece instead.
type Output [3][]byte

// Len returns the total size in bytes.
func (o *Output) Len() int { return len(o[0]) + len(o[1]) + len(o[2]) }

// outputConn is a net.Conn that collects what is written to it, without copying the payload.
type outputConn struct {
	net.Conn             // nil; a response writer without deadlines needs only Write
	bytes         []byte // everything except the payload
	payload       []byte
	payloadOffset int // where in bytes the payload belongs, or -1 if it was not written by itself
}

func (c *outputConn) Write(p []byte) (int, error) {
	if len(p) > 0 && len(p) == len(c.payload) && &p[0] == &c.payload[0] {
		c.payloadOffset = len(c.bytes)
	} else {
		c.bytes = append(c.bytes, p...)
	}
	return len(p), nil
}

// neverShuttingDown is the shutdown flag for all responses of a CallCodec. It stays false, because a server
// that shuts down first takes back the connections whose response has not begun.
var neverShuttingDown atomic.Bool

// NewCallCodec returns a CallCodec. Call ResetResponseWriter before each call.
func NewCallCodec() *CallCodec {
	s := &CallCodec{lastHeader: translatedHeader{edgeHeader: http.Header{}}}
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

// AppendRequest encodes the request to send to the call's replica, and returns it with its connection reuse policy.
// The output points into the returned extension of b, and into the body of r, of which the codec keeps nothing.
// If only a part of the body is in memory, the rest must be sent after the output.
func (s *CallCodec) AppendRequest(
	b []byte, r *http.Request, c *Call,
) (_ []byte, output Output, reuse upstream.ReusePolicy) {
	x := &s.exchange
	*x = exchange{Call: *c, lease: c.InitialLease, inbound: r, respHeader: s.writer.Header()}
	x.initHeaderRewriting(r)
	start, body := len(b), http1.BodyOf(r)
	reuse = upstream.ReusePolicyFor(r.Method, body != nil)
	b = s.encoder.Append(b, x.requestHeader(s.yieldFields))
	if len(body) <= maxCopiedPayloadBytes {
		b = append(b, body...)
		body = nil
	}
	return b, Output{b[start:], body}, reuse
}

// BeginResponse translates the response header at the start of received, and returns its size. If ok is false,
// nothing has changed: a size of zero means that the header is incomplete, and any other that the call must
// continue in Serve.
func (s *CallCodec) BeginResponse(received []byte, now time.Time) (headerSize int, ok bool) {
	x, last := &s.exchange, &s.lastHeader
	x.rewriter.ReplicaAddr = x.lease.Address
	s.kind = responseKind{connection: replica.Response} // as for every header that is reused
	s.isTracked = false
	inputs := translationInputs{x.rewriter, now.Unix(), x.inbound.ProtoMinor, x.inbound.Close}
	if len(last.received) > 0 && bytes.HasPrefix(received, last.received) && last.inputs == inputs &&
		x.OnResponse == nil && maps.EqualFunc(last.edgeHeader, x.respHeader, slices.Equal) {
		x.lease.MarkSyncResponse(last.response.Status)
		x.lease.MarkStreaming()
		s.Response = last.response
		s.remainingBytes = last.contentLength
		s.unsentHeader = last.encoded
		return len(last.received), true
	}
	received = received[:min(len(received), MaxEventLoopHeaderBytes)]
	resp, headerSize := s.parser.ReadHeader(received) //nolint:bodyclose // it has no reader
	if resp == nil {
		return headerSize, false
	}
	upstream.ScanHeader(received).Restore(resp.Header)
	s.kind = x.classifyResponse(resp)
	s.Response = ResponseInfo{
		Status:              resp.StatusCode,
		CanReuseReplicaConn: !resp.Close,
		ServerKeepsBody:     upstream.KeepsUnreadBody(resp.Header),
	}
	s.remainingBytes = resp.ContentLength
	s.chunks = upstream.ChunkDecoder{}
	last.received = last.received[:0]
	clear(last.edgeHeader)
	maps.Copy(last.edgeHeader, x.respHeader)
	_ = x.processResponseHeader(resp) // cannot fail without a timer
	s.writer.RespondTo(x.inbound)
	_, _ = writeHeaderAndBufferedBody(s.writer, resp) // writes no body
	if resp.ContentLength < 0 {
		return headerSize, true // the writer finishes the header when it knows how the body begins
	}
	s.output = outputConn{bytes: last.encoded[:0]}
	_ = s.writer.FlushError() // in-memory writes cannot fail
	s.writer.Drop()           // the body needs no framing
	s.Response.CanReuseCallerConn = !x.inbound.Close
	s.unsentHeader = s.output.bytes
	last.inputs = inputs
	last.encoded = s.unsentHeader
	last.response = s.Response
	last.contentLength = resp.ContentLength
	if x.OnResponse == nil {
		last.received = append(last.received, received[:headerSize]...)
	}
	return headerSize, true
}

// AppendBody translates the next bytes of the response body, and returns what the caller must be sent, beginning
// with the header after BeginResponse. The output points into received, which may be modified, and into the
// returned extension of b. An error means that the body is malformed.
func (s *CallCodec) AppendBody(b, received []byte) (_ []byte, output Output, err error) {
	payload, err := s.decodeBody(received)
	if err != nil {
		return b, output, err
	}
	s.Response.BodyBytes += int64(len(payload))
	if !s.Response.IsComplete {
		s.recordStreamActivity(len(payload) > 0)
	}
	if s.remainingBytes < 0 {
		b, output = s.appendChunk(b, payload)
		return b, output, nil
	}
	b, s.unsentHeader = append(b, s.unsentHeader...), nil
	if len(payload) <= maxCopiedPayloadBytes {
		b, payload = append(b, payload...), nil
	}
	return b, Output{b, payload}, nil
}

// appendChunk frames the next payload of a body of unknown length, and ends the body if it is complete.
func (s *CallCodec) appendChunk(b, payload []byte) ([]byte, Output) {
	s.output = outputConn{bytes: b, payload: payload, payloadOffset: -1}
	_, _ = s.writer.Write(payload) // in-memory writes cannot fail
	if !s.Response.IsComplete || len(s.chunks.Trailer) > 0 {
		_ = s.writer.FlushError()
	}
	if s.Response.IsComplete {
		for name, values := range s.chunks.Trailer {
			s.writer.Header()[http.TrailerPrefix+name] = values
		}
		s.Response.CanReuseCallerConn = s.writer.End()
	}
	b, payloadOffset := s.output.bytes, s.output.payloadOffset
	s.output = outputConn{}
	if payloadOffset < 0 {
		return b, Output{b}
	}
	return b, Output{b[:payloadOffset], payload, b[payloadOffset:]}
}

// decodeBody returns the payload in received, and notes whether the response is complete.
func (s *CallCodec) decodeBody(received []byte) (payload []byte, err error) {
	var hasExtraBytes bool
	if s.remainingBytes < 0 {
		payload, hasExtraBytes, err = s.chunks.Decode(received)
		s.Response.IsComplete = s.chunks.IsDone()
	} else {
		payload = received[:min(int64(len(received)), s.remainingBytes)]
		s.remainingBytes -= int64(len(payload))
		s.Response.IsComplete, hasExtraBytes = s.remainingBytes == 0, len(payload) < len(received)
	}
	if hasExtraBytes {
		s.Response.CanReuseReplicaConn = false
	}
	return payload, err
}

// recordStreamActivity watches the traffic of a response that did not arrive in one piece.
func (s *CallCodec) recordStreamActivity(hasPayload bool) {
	if !s.isTracked {
		s.isTracked = true
		s.exchange.track(s.kind.connection, s.OnMustClose)
	}
	if hasPayload {
		s.exchange.connection.Load().RecordBody(s.exchange.HeaderTimeout)
	}
}

// SetBlocked notes whether a part of the response is waiting for the caller to take it.
func (s *CallCodec) SetBlocked(isBlocked bool) { s.exchange.connection.Load().SetBlocked(isBlocked) }

// MustClose reports whether the response is an event stream that must end now, because its replica is about to stop.
func (s *CallCodec) MustClose() bool { return s.exchange.connection.Load().MustClose() }

// AppendEnd completes an event stream that the replica has not ended, like AppendBody. If ok is false, the response
// must be aborted instead.
func (s *CallCodec) AppendEnd(b []byte) (_ []byte, output Output, ok bool) {
	if !s.kind.endsCleanly {
		return b, output, false
	}
	s.Response.IsComplete = true
	s.Response.CanReuseReplicaConn = false
	b, output = s.appendChunk(b, nil)
	return b, output, true
}

// MarkTruncated records that the replica has cut the response short. That counts as a failure of the function,
// unless the replica is being stopped.
func (s *CallCodec) MarkTruncated() { s.exchange.markTruncated() }

// EndCall ends the lease of a call whose response has begun.
func (s *CallCodec) EndCall() { s.exchange.lease.End() }
