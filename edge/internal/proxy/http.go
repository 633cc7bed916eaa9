package proxy

import (
	"context"
	"errors"
	"net/http"
	"os"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// serveHTTP forwards a request that is not gRPC.
func (f *Forwarder) serveHTTP(w http.ResponseWriter, r *http.Request, x *exchange) {
	ctx := r.Context()
	if x.body != nil {
		bodyCtx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer x.startHeaderTimer(cancel)()
		ctx = bodyCtx
	}
	// Repeat for as long as attemptRequest asks for a retry.
	for f.attemptRequest(ctx, w, r, x) {
	}
}

// attemptRequest sends the request and relays the response. It returns true if no response arrived and the
// request should be retried on the replica that x now holds.
func (f *Forwarder) attemptRequest(
	ctx context.Context, w http.ResponseWriter, r *http.Request, x *exchange,
) (retry bool) {
	conn, stopWatch, err := f.sendHeader(ctx, r, x)
	if err != nil {
		f.writeError(w, x, err)
		return false
	}
	// stopWatch returns false if a cancellation has begun to close conn, which must then not be reused.
	reusable := false
	var resp *http.Response
	defer func() {
		switch isOpen := stopWatch(); {
		case reusable && x.bodyWasLate:
			upstream.ReleaseAfterLateBody(conn, resp)
		case reusable && isOpen:
			x.releaseConn(conn, resp)
		default:
			_ = conn.Close()
		}
	}()
	finishUpload := func() bool { return true }
	if x.body != nil {
		finishUpload = f.startUpload(r, x, conn)
		defer finishUpload()
	}
	// resp.Body is deliberately not closed, because Close would read it to its end.
	resp, err = conn.ReadResponse(func(informational *http.Response) {
		if informational.StatusCode == http.StatusProcessing { // the function asks for more time
			x.restartHeaderTimeout()
			x.setHeaderDeadline(conn)
		}
		relayInformational(w, r, informational)
	})
	if err != nil && x.reusePolicy != upstream.ReuseIfReliable &&
		upstream.ClosedBeforeResponse(conn, x.failureCause(ctx, err)) && x.prepareRetry(ctx, err) {
		return true
	}
	if err == nil {
		x.awaitUploadAfterChallenge(resp)
		x.awaitContinue(resp)
		err = x.processResponseHeader(resp)
	}
	if err == nil && x.body != nil && upstream.UploadOutlivesResponse(resp) {
		x.acknowledgedUpload = acknowledgedUpload{conn: conn, stopCanceling: stopWatch}
		if resp.Body == http.NoBody || http1.BufferedBody(resp.Body) != nil { // the response is complete
			err = x.awaitAcknowledgedUpload()
		}
	}
	if err != nil {
		f.writeError(w, x, x.failureCause(ctx, err))
		return false
	}
	// If more of the body is to come, clear the header deadline.
	if http1.BufferedBody(resp.Body) == nil && (resp.ContentLength < 0 || int64(conn.Buffered()) < resp.ContentLength) {
		_ = conn.SetResponseDeadline(time.Time{}, time.Time{}) // the next read reports a closed connection
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		x.waitForBodyReader(bodyDrainTimeout)
		if !finishUpload() {
			panic(http.ErrAbortHandler) // the rest of the body would be parsed as the new protocol
		}
		x.runTunnel(ctx, w, resp, conn)
		return false
	}
	relayRequiredUpgrade(w, r, resp)
	isIntact, err := f.relayAndTrack(w, x, resp, conn)
	if err == nil && x.acknowledgedUpload.conn != nil { // a response without a length ends when the handler returns
		if !x.bodyComplete.Load() {
			_ = flush(w) // the caller may be waiting for the last message; if it has left, the upload fails too
		}
		err = x.awaitAcknowledgedUpload()
	}
	if err != nil {
		x.abortResponse(err)
	}
	reusable = finishUpload() && isIntact
	if x.qualifiesForEventLoop(resp) {
		// Let the HTTP server pass this connection to the event loop for its next requests.
		httpserver.MarkDetachable(r)
	}
	return false
}

// prepareRetry prepares to retry an idempotent request whose connection closed before any response byte (RFC
// 9110 section 9.2.2), and reports whether a retry is possible. The request is retried once on a new
// connection to the same replica, and then on other replicas if that one is shutting down.
func (x *exchange) prepareRetry(ctx context.Context, err error) bool {
	if x.reusePolicy != upstream.ReuseNever && x.lease.Usable() {
		x.reusePolicy = upstream.ReuseNever
		return true
	}
	// Fail over only from a replica that is shutting down. false means that its accept backlog was not the
	// cause.
	return x.confirmReplicaShutdown(ctx) && x.failOver(err, false) == nil
}

// maxStaleConns limits how many pooled connections in a row may turn out to be closed by the function.
const maxStaleConns = 64

const (
	// shutdownNoticeTimeout is how much later than a replica an edge may learn that the replica is shutting down. The
	// orchestrator signals the process directly, while the edge learns it through the function table.
	shutdownNoticeTimeout = 150 * time.Millisecond
	shutdownPollInterval  = 5 * time.Millisecond
)

// confirmReplicaShutdown reports whether the replica is shutting down. It blocks for up to
// shutdownNoticeTimeout to let the function table show that.
func (x *exchange) confirmReplicaShutdown(ctx context.Context) bool {
	if !x.lease.Usable() {
		return true
	}
	timeout := time.NewTimer(shutdownNoticeTimeout)
	defer timeout.Stop()
	ticker := time.NewTicker(shutdownPollInterval)
	defer ticker.Stop()
	for !x.lease.IsShuttingDown() {
		select {
		case <-ctx.Done():
			return false
		case <-timeout.C:
			return x.lease.IsShuttingDown() // on a busy machine the last poll may be stale
		case <-ticker.C:
		}
	}
	return true
}

// sendHeader connects and writes the request header, unless the event loop has already sent the request
// (Call.SentExchange). stopWatch stops watching for cancellation and reports whether conn is still open.
func (f *Forwarder) sendHeader(
	ctx context.Context, r *http.Request, x *exchange,
) (conn upstream.Exchange, stopWatch func() bool, err error) {
	conn, x.SentExchange = x.SentExchange, nil
	if conn != nil {
		return conn, x.watchConn(ctx, r, conn), nil
	}
	for staleConnCount := 0; ; {
		conn, err = f.connectOrTakeBound(ctx, x)
		if err != nil {
			return nil, nil, err
		}
		stopWatch = x.watchConn(ctx, r, conn)
		anyBytesSent, err := conn.Send(x.requestHeader(x.yieldHeaderFields))
		if err == nil {
			return conn, stopWatch, nil
		}
		stopWatch()
		_ = conn.Close()
		if cause := x.cancelCause(ctx); cause != nil {
			return nil, nil, cause
		}
		if anyBytesSent || staleConnCount == maxStaleConns {
			return nil, nil, err
		}
		staleConnCount++ // the function had closed this idle connection, and perhaps others
	}
}

// watchConn sets the response header deadline, and closes conn if ctx is canceled or the caller disconnects.
// stopWatch ends the watch and reports whether conn is still open.
func (x *exchange) watchConn(ctx context.Context, r *http.Request, conn upstream.Exchange) (stopWatch func() bool) {
	if x.body == nil && x.disconnectWatch.Start(r, conn) {
		stopWatch = x.disconnectWatch.Stop
	} else {
		stopWatch = context.AfterFunc(ctx, func() { _ = conn.Close() })
	}
	x.setHeaderDeadline(conn)
	return stopWatch
}

// setHeaderDeadline makes reads from conn fail once HeaderTimeout has passed since x.Start.
func (x *exchange) setHeaderDeadline(conn upstream.Exchange) {
	var deadline time.Time // with a streamed body, startHeaderTimer enforces the timeout
	if x.body == nil {
		deadline = x.Start.Add(x.HeaderTimeout)
	}
	_ = conn.SetResponseDeadline(x.Start, deadline) // the next write or read reports a closed connection
}

// requestHeader returns the request as it is sent to the replica. yieldFields is x.yieldHeaderFields, passed
// in so that the method value can be allocated once and reused.
func (x *exchange) requestHeader(yieldFields func(yield func(name, value string))) upstream.RequestHeader {
	return upstream.RequestHeader{
		Method:         x.inbound.Method,
		Target:         requestTarget(x),
		Host:           x.upstreamHost(),
		YieldFields:    yieldFields,
		ContentLength:  x.contentLength(),
		Body:           x.inlineBody,
		Trailer:        x.trailer,
		Upgrade:        upgradeProtocols(x.inbound),
		DeclaresLength: x.inbound.Header["Content-Length"] != nil,
	}
}

// cancelCause returns why the exchange was canceled, or nil if it was not.
func (x *exchange) cancelCause(ctx context.Context) error {
	if x.disconnectWatch.Disconnected() {
		return context.Canceled // the caller has disconnected, but ctx may not be canceled yet
	}
	return context.Cause(ctx)
}

// failureCause returns why an exchange failed: the cause of the cancellation, if any, rather than the
// resulting connection error.
func (x *exchange) failureCause(ctx context.Context, err error) error {
	if cause := x.cancelCause(ctx); cause != nil {
		return cause
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errHeaderTimeout
	}
	return err
}

// startUpload sends the request body in the background, so that both sides can stream at once. The returned
// function ends the upload and reports whether the whole body was sent.
func (f *Forwarder) startUpload(r *http.Request, x *exchange, conn upstream.Exchange) (finish func() bool) {
	sentWholeBody := false // valid once body.closed is closed
	body := x.newBodyReader(r.Body)
	go func() {
		defer func() { _ = body.Close() }()
		readErr, writeErr := conn.SendBody(body, x.contentLength())
		if readErr != nil {
			body.err = readErr
			x.cancel(readErr)
		}
		sentWholeBody = readErr == nil && writeErr == nil
	}()
	return func() bool {
		select {
		case <-body.closed:
		default: // the function responded early or disconnected
			_ = conn.Close()
			x.finishBody()
			<-body.closed
		}
		return sentWholeBody
	}
}

// requestTarget returns the target of the request line.
func requestTarget(x *exchange) string {
	if x.Query == "" && !x.ForceQuery {
		return x.Path
	}
	return x.Path + "?" + x.Query
}

// contentLength returns the body length to declare to the function.
func (x *exchange) contentLength() int64 {
	if len(x.trailer) > 0 {
		return -1 // only a chunked body has trailers
	}
	return x.inbound.ContentLength
}

// yieldHeaderFields yields the header fields the function gets.
func (x *exchange) yieldHeaderFields(yield func(name, value string)) {
	x.inboundHeaderInfo.YieldFields(yield)
	yield(header.HopsField, header.NextHops(x.inboundHeaderInfo.Header))
	if header.ContainsToken(x.inboundHeaderInfo.Header["Te"], "trailers") {
		yield("Te", "trailers")
	}
}

// declaredTrailers returns the trailers that the caller has declared and the function may receive. Their
// values come with the end of the body.
func (x *exchange) declaredTrailers() http.Header {
	var trailers http.Header
	for name := range x.inbound.Trailer {
		if x.inboundHeaderInfo.ShouldForward(name) {
			if trailers == nil {
				trailers = http.Header{}
			}
			trailers[name] = nil
		}
	}
	return trailers
}
