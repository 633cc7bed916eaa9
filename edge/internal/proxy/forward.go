// Package proxy is the edge's reverse proxy. It forwards a caller's request to a replica of a function over
// an upstream.Transport and streams the response back. A lease (replica.Lease) is the call's claim on the
// chosen replica.
//
// A request is delivered at most once. It is retried, on the same or another replica, only if none of it was
// written: the dial failed, or an idle connection turned out to be closed. The exceptions are an idempotent
// request without a body (see exchange.prepareRetry), and a gRPC call that the replica has refused unprocessed.
//
// Servers that recycle their workers, such as gunicorn with --max-requests, need these retries. The price is that a GET
// that crashes the function arrives twice. These alternatives were rejected:
//
//   - Buffering HTTP/1.1 bodies is unnecessary for a safe retry, because the edge reads a body only after connecting.
//   - Going by TCP acknowledgements would miss a function that dies before its kernel has sent them.
//   - A new connection for every POST costs more than the call itself.
package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/grpcwire"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

var errHeaderTimeout = errors.New("timeout awaiting response headers")

// Forwarder forwards requests. Safe for concurrent use.
type Forwarder struct {
	// CallerIdleTimeout is how long a caller may stall, either while sending its body before or after the
	// function's response, or while reading that. A caller that stalls for longer, or sends less than 512 bytes per
	// second, is disconnected because it occupies a replica. The annotation SlimFaas/CallerIdleTimeout takes
	// precedence. Set the field before the first call.
	CallerIdleTimeout time.Duration
	// CallerIdleTimeoutIsExplicit extends CallerIdleTimeout to gRPC calls.
	CallerIdleTimeoutIsExplicit bool

	transport upstream.Transport
	buffers   bufferPool
	log       *slog.Logger
}

// New returns a Forwarder that reaches replicas through transport and logs the calls that get no response
// from their function.
func New(transport upstream.Transport, log *slog.Logger) *Forwarder {
	return &Forwarder{CallerIdleTimeout: time.Minute, transport: transport, log: log}
}

// Call is one request to forward.
type Call struct {
	// Path is the raw path after the function's name, and Query is the raw query. ForceQuery keeps the
	// question mark of an empty query.
	Path, Query string
	ForceQuery  bool
	// Prefix is the path under which the caller reached the function. See header.Request.
	Prefix string
	// Client is the caller's address, which operators see while the call is a standing connection.
	Client netip.Addr
	// Start is when the call began.
	Start time.Time
	// InitialLease is the lease of the replica to use. Serve ends the lease.
	InitialLease *replica.Lease
	// Port is the function's edge port on which the call arrived, or nil. It selects the replica's port.
	Port *replica.Port
	// SentExchange, if not nil, is a connection to the replica of InitialLease on which the event loop has
	// already sent the request, except for what is left to read of a streamed body.
	SentExchange upstream.Exchange
	// TryNextLease leases an untried replica, if one is available without waiting.
	TryNextLease func(wasTried func(*replica.Replica) bool) (*replica.Lease, bool)
	// WaitForLease blocks until it can lease a replica, or returns false if waiting is pointless. The call
	// holds no lease in the meantime. backlogFull reports that the last dial timed out instead of being refused.
	WaitForLease func(backlogFull bool) (*replica.Lease, bool)
	// FailoverTimeout limits the total time, counted from Start, for redialing a busy replica and waiting for
	// another.
	FailoverTimeout time.Duration
	// HeaderTimeout limits the wait for the response header, counted from the last byte of the request body.
	HeaderTimeout time.Duration
	// LiftBodyLimit, if not nil, is called when the replica responds to a gRPC call with a gRPC content type.
	LiftBodyLimit func()
	// StreamIdleTimeout is the idle time after which a stream stops keeping the function awake. 0: never.
	StreamIdleTimeout time.Duration
	// OnResponse, if not nil, is called with the replica and its response header before the header is sent to
	// the caller.
	OnResponse func(*replica.Replica, http.Header)
	// Caller decides whether error responses include diagnostic details. If it is nil, they do not.
	Caller *access.Principal
	// AddOutput, if not nil, adds the function's last output to the response for a 5xx error.
	AddOutput func(problem.Problem) problem.Problem
	// KeepForwardedHeaders keeps the X-Forwarded-* headers of the peer, a trusted proxy.
	KeepForwardedHeaders bool
	// ViaProxy is set if several users may share the peer's connection, which therefore keeps no login.
	ViaProxy bool
	// IsFromRelay keeps three of the X-Forwarded-* headers; see header.Request.FromRelay.
	IsFromRelay bool
	// ResponseTruncated, if not nil, is set to true when the function, rather than the caller, cuts a response short.
	ResponseTruncated *bool
	// Stream, if not nil, is filled in if the response has no known length.
	Stream *counters.Stream
}

// exchange holds the state of a Call in progress. All fields with "body" in their name refer to the request
// body.
type exchange struct {
	Call
	inboundHeaderInfo header.Request // input to the header forwarding rules
	rewriter          header.LocationRewriter
	respHeader        http.Header // sent to the caller
	lease             *replica.Lease
	// reusePolicy also tracks retries: with ReuseAny the request may be retried, and with ReuseNever it is
	// being retried.
	reusePolicy        upstream.ReusePolicy
	connection         atomic.Pointer[replica.Connection] // nil unless the response is being tracked
	subpath            string                             // Call.Path as the caller sent it
	refusingReplicas   []string                           // incarnation keys of replicas that refused the connection
	waitedForReplica   bool                               // the header timeout must restart after connecting
	dialTimeoutCount   int                                // consecutive dial timeouts on the current replica
	callerIdleTimeout  time.Duration                      // see Forwarder.CallerIdleTimeout; function.Never disables it
	inbound            *http.Request                      // the caller's request
	trailer            http.Header                        // request trailers to forward; see declaredTrailers
	disconnectWatch    httpserver.Watch                   // detects a caller's disconnect, where possible
	writer             deadlineWriter                     // used for HTTP/1 callers only
	inlineBody         []byte                             // a fully buffered request body, sent with the header
	body               io.ReadCloser                      // a streamed request body, or nil
	controller         *http.ResponseController           // nil without a body
	cancel             context.CancelCauseFunc            // nil for a non-gRPC call without a streamed body
	waitsForGRPCHeader bool                               // the header timeout ends when the replica accepts the call
	replay             *replayBody                        // nil unless the call is gRPC
	headerTimer        *time.Timer                        // header timeout; nil when cancel is nil
	headerWaitEnded    atomic.Bool                        // set by the response header or its timeout, whichever is first
	bodyBytesRead      atomic.Int64
	lastBodyReadAt     atomic.Int64                      // Unix nanoseconds
	bodyReadBlocked    atomic.Bool                       // a read is waiting for the caller
	bodyClosed         atomic.Bool                       // the body must not be read any more
	serverDiscardsBody bool                              // the HTTP server discards the unread remainder
	bodyComplete       atomic.Bool                       // the body was read to its end
	bodyRateGuard      *minBodyRateGuard                 // nil without a streamed body
	bodyReader         atomic.Pointer[requestBodyReader] // the body's current or last reader; nil: none yet
	bodyTooSlow        atomic.Bool                       // the body was cut off by bodyRateGuard
	// acknowledgedUpload is zero unless the response has yet to wait for the upload.
	acknowledgedUpload acknowledgedUpload
	// bodyWasLate is set if the upload was still in progress when the response ended.
	bodyWasLate bool
	// bodyUnreadable is set if the request body was truncated or malformed.
	bodyUnreadable atomic.Bool
}

const maxDuration = time.Duration(1<<63 - 1)

// Serve forwards r and writes the response to w. If the response fails after its header was sent, Serve
// aborts the caller's connection by panicking with http.ErrAbortHandler.
func (f *Forwarder) Serve(w http.ResponseWriter, r *http.Request, c Call) {
	x := &exchange{Call: c, lease: c.InitialLease, inbound: r, respHeader: w.Header()}
	x.initHeaderRewriting(r)
	x.callerIdleTimeout = f.IdleTimeoutFor(x.lease.Function)
	defer func() { x.lease.End() }()
	x.inlineBody = http1.BodyOf(r)
	if x.inlineBody == nil && r.ContentLength != 0 {
		x.body, x.controller = r.Body, http.NewResponseController(w)
		x.bodyRateGuard = &minBodyRateGuard{
			controller:  x.controller,
			idleTimeout: x.callerIdleTimeout,
			isHTTP2:     r.ProtoMajor == 2,
		}
		r.Body = io.NopCloser(x.body) // closed below: see finishBody
		if r.ProtoMajor == 1 {
			// Without full duplex, net/http discards the rest of the body when the response begins, and the
			// function receives only part of it.
			_ = x.controller.EnableFullDuplex() // fails only for a wrapped writer
			// bodyRateGuard replaces the server's own limit, since a function may allow more.
			_ = x.controller.SetReadDeadline(time.Time{})
		}
		defer x.finishBody()
	}
	switch {
	case r.ProtoMajor == 1:
		x.writer = deadlineWriter{ResponseWriter: w, timeout: x.callerIdleTimeout, exchange: x}
		defer x.writer.clearDeadline()
		w = &x.writer
	case x.callerIdleTimeout > 0:
		h2Writer := &http2TimeoutWriter{
			ResponseWriter: w,
			controller:     http.NewResponseController(w),
			timeout:        x.callerIdleTimeout,
		}
		defer h2Writer.stop()
		w = h2Writer
	}
	x.reusePolicy = upstream.ReusePolicyFor(r.Method, x.body != nil || x.inlineBody != nil)
	if grpcwire.IsCall(r) {
		f.serveGRPC(w, r, x)
	} else {
		f.serveHTTP(w, r, x)
	}
}

// IdleTimeoutFor returns how long a caller of fn may stall. function.Never means no limit.
func (f *Forwarder) IdleTimeoutFor(fn *replica.Function) time.Duration {
	return cmp.Or(fn.Spec().CallerIdleTimeout, f.CallerIdleTimeout)
}

// errResponseTruncated marks an error in reading the response body.
var errResponseTruncated = errors.New("response truncated")

// abortResponse aborts the caller's connection after relayResponse has failed.
func (x *exchange) abortResponse(err error) {
	x.recordTruncation(err)
	panic(http.ErrAbortHandler)
}

// recordTruncation calls markTruncated after relayResponse has failed, unless the caller is the cause.
func (x *exchange) recordTruncation(err error) {
	if !errors.Is(err, errResponseTruncated) {
		return
	}
	callerGone := x.inbound.Context().Err() != nil || x.disconnectWatch.Disconnected() || x.bodyUnreadable.Load()
	if !callerGone {
		x.markTruncated()
	}
}

// markTruncated records that the replica's response broke off. That sets ResponseTruncated unless the replica is being
// stopped, and marks a stream as broken unless the edge has closed it.
func (x *exchange) markTruncated() {
	if x.ResponseTruncated != nil {
		*x.ResponseTruncated = x.lease.Usable()
	}
	if x.Stream != nil {
		x.Stream.IsBroken = !x.connection.Load().MustClose()
	}
}

// initHeaderRewriting collects what package header needs to know about the request and the function.
func (x *exchange) initHeaderRewriting(r *http.Request) {
	function := x.lease.Function
	spec := function.Spec()
	x.subpath = x.Path
	x.Path, x.Prefix = header.UpstreamPath(spec, function.Name(), x.Prefix, x.Path)
	peer, _, _ := net.SplitHostPort(r.RemoteAddr) // empty if there is no peer address
	x.inboundHeaderInfo = header.Request{
		Header:           r.Header,
		Host:             r.Host,
		PeerIP:           peer,
		IsTLS:            r.TLS != nil,
		FromTrustedProxy: x.KeepForwardedHeaders,
		FromRelay:        x.IsFromRelay,
		Prefix:           x.Prefix,
	}
	x.trailer = x.declaredTrailers()
	x.rewriter = header.LocationRewriter{
		Host:        r.Host,
		ProxyPrefix: x.inboundHeaderInfo.ProxyPrefix(),
		FixPaths:    spec.FixPaths,
	}
	if x.Prefix != header.RootPrefix {
		x.rewriter.Prefix = x.Prefix
		x.rewriter.SharedOrigin = true
	}
}

// upstreamHost returns the Host that the function sees.
func (x *exchange) upstreamHost() string {
	if x.Port != nil && x.inboundHeaderInfo.Host != "" {
		return x.inboundHeaderInfo.Host // as under the function's own host name
	}
	return header.UpstreamHost(x.lease.Function.Spec(), x.inboundHeaderInfo.Host, x.lease.Address)
}

// startHeaderTimer starts a timer that calls cancel unless the response header arrives within HeaderTimeout.
// The returned function stops the timer.
func (x *exchange) startHeaderTimer(cancel context.CancelCauseFunc) (stop func()) {
	x.cancel = cancel
	x.headerTimer = time.AfterFunc(maxDuration, x.onHeaderTimeout)
	x.headerTimer.Reset(x.HeaderTimeout) // only after x.headerTimer is set, because the callback uses it
	return func() {
		x.headerWaitEnded.Store(true)
		x.headerTimer.Stop()
	}
}

// onHeaderTimeout cancels the exchange if the function has not responded within HeaderTimeout of receiving
// the last request byte. While the body is still being uploaded, it extends the timer.
func (x *exchange) onHeaderTimeout() {
	if x.waitsForGRPCHeader && x.replay.isBeingRead() {
		return // the replica has accepted the call; a further attempt restarts the timer
	}
	if x.bodyReadBlocked.Load() && !x.headerWaitEnded.Load() {
		x.headerTimer.Reset(x.HeaderTimeout)
		return
	}
	if lastReadAt := x.lastBodyReadAt.Load(); lastReadAt != 0 {
		if remaining := x.HeaderTimeout - time.Since(time.Unix(0, lastReadAt)); remaining > 0 && !x.headerWaitEnded.Load() {
			x.headerTimer.Reset(remaining)
			return
		}
	}
	if x.headerWaitEnded.CompareAndSwap(false, true) {
		x.cancel(errHeaderTimeout)
	}
}

// processResponseHeader stops the timeouts, updates the lease, and rewrites the received header for the
// caller. It is called for the final response, including 101.
func (x *exchange) processResponseHeader(resp *http.Response) error {
	respHeader := resp.Header
	if x.headerTimer != nil && !x.headerWaitEnded.CompareAndSwap(false, true) {
		return errHeaderTimeout // the timer has just fired
	}
	if x.headerTimer != nil {
		x.headerTimer.Stop()
	}
	x.bodyRateGuard.stop()
	x.lease.MarkSyncResponse(resp.StatusCode)
	x.lease.MarkStreaming()
	isUpgrade := resp.StatusCode == http.StatusSwitchingProtocols
	if x.Stream != nil && (isUpgrade || resp.ContentLength < 0) {
		*x.Stream = counters.Stream{StartedAt: time.Now(), IsStanding: isUpgrade || hasEventStreamType(respHeader)}
	}
	for name := range respHeader {
		if header.IsReserved(name) || name == "Alt-Svc" {
			delete(respHeader, name)
		}
	}
	x.rewriter.ReplicaAddr = x.lease.Address
	x.rewriter.Rewrite(respHeader)
	header.ResolveCORS(respHeader, x.respHeader)
	if x.OnResponse != nil {
		x.OnResponse(x.lease.Replica, respHeader)
	}
	return nil
}
