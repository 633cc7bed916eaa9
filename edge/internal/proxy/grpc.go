package proxy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/grpcwire"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// maxRefusals is how often a gRPC call is sent again after a replica has refused it unprocessed.
	maxRefusals = 8
	// refusalBackoff is the pause after a call's second refusal. It grows by as much with each further one.
	refusalBackoff = 5 * time.Millisecond
)

// errRefused marks a gRPC call that a replica has refused unprocessed, and that cannot be sent again.
var errRefused = errors.New("the replica refused the call")

// serveGRPC forwards a gRPC call.
//
// A gRPC stream may be quiet for hours, and most servers send their header with the first message. The default
// timeouts therefore end once the replica has accepted the call. The transport reads the body only from then on, so
// a caller cannot escape them by sending a gRPC content type to a function that does not speak HTTP/2.
func (f *Forwarder) serveGRPC(w http.ResponseWriter, r *http.Request, x *exchange) {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	x.replay = f.newGRPCBody(x)
	x.waitsForGRPCHeader = !x.lease.Function.Spec().HasExplicitSyncTimeout()
	defer x.startHeaderTimer(cancel)()
	resp, err := f.roundTripGRPC(ctx, x)
	x.replay.stopKeeping()
	if err == nil {
		defer func() { _ = resp.Body.Close() }()
		err = x.processResponseHeader(resp)
	}
	if err != nil {
		err = x.failureCause(ctx, err)
		keepResetStatus(w.Header(), "", err)
		f.writeError(w, x, err)
		return
	}
	isGRPCResponse := grpcwire.HasContentType(resp.Header)
	if isGRPCResponse && x.LiftBodyLimit != nil {
		x.LiftBodyLimit()
	}
	if resp.ContentLength == 0 && resp.Header["Grpc-Status"] != nil {
		// This is a Trailers-Only response. Clients read its status only if the header ends the stream.
		writeTrailersOnly(w, resp)
		return
	}
	body := resp.Body
	// From here on, the transport does not watch ctx while it waits for the caller's next message, or for the replica
	// to read.
	defer context.AfterFunc(ctx, func() { _ = body.Close() })()
	defer x.trackBody(resp, replica.GRPC, func() { cancel(nil) })()
	// The HTTP/2 transport does not reveal how many bytes it has buffered. Reporting 0 flushes after every
	// read.
	err = f.relayResponse(w, x, resp, func() int { return 0 })
	switch {
	case err == nil:
	case isGRPCResponse && errors.Is(err, errResponseTruncated) && r.Context().Err() == nil:
		x.endWithErrorTrailers(w, err)
	default:
		x.abortResponse(err)
	}
}

// newGRPCBody returns the body that the attempts of a gRPC call share.
func (f *Forwarder) newGRPCBody(x *exchange) *replayBody {
	if x.body == nil {
		return newReplayBody(http.NoBody, func() {})
	}
	if !f.hasExplicitIdleTimeout(x) {
		x.bodyRateGuard.idleTimeout = 0
	}
	reader := x.newBodyReader(x.body)
	_ = reader.Close() // over HTTP/2 a failed read does not cancel the context, so nothing needs to wait for the reader
	return newReplayBody(reader, x.finishBody)
}

// writeTrailersOnly forwards a response that consists of its header.
func writeTrailersOnly(w http.ResponseWriter, resp *http.Response) {
	headerOnly := *resp
	headerOnly.Body = http.NoBody
	w.Header()["Content-Length"] = nil                // net/http would add one, which clients show as metadata
	_, _ = writeHeaderAndBufferedBody(w, &headerOnly) // only writing a body can fail
}

// endWithErrorTrailers ends a gRPC response that has failed after its header with a status.
func (x *exchange) endWithErrorTrailers(w http.ResponseWriter, err error) {
	p := problem.Problem{
		Type:   "urn:slimfaas:bad-gateway",
		Title:  "Function closed the connection",
		Status: http.StatusBadGateway,
		Detail: "The replica ended the stream without a status. Check the function's logs.",
	}
	var tooLargeErr *http.MaxBytesError
	switch {
	case errors.As(err, &tooLargeErr):
		p = x.tooLargeProblem(tooLargeErr)
	case x.connection.Load().MustClose():
		p.Title = "Replica is stopping"
		p.Detail = "SlimFaas ended the stream in order to stop its replica. Open it again."
	default:
		x.recordTruncation(err)
		if notice := x.lease.StopNotice(x.inbound.Context()); notice != "" {
			p.Detail = notice + "."
		}
	}
	keepResetStatus(w.Header(), http.TrailerPrefix, err)
	grpcwire.SetStatus(w.Header(), http.TrailerPrefix, p)
}

// keepResetStatus gives the caller the status that it would have derived itself, if the replica has reset the stream.
func keepResetStatus(header http.Header, prefix string, err error) {
	if code, ok := upstream.ResetCode(err); ok {
		grpcwire.SetResetStatus(header, prefix, code)
	}
}

// roundTripGRPC sends the call to the exchange's replica. It fails over to another if the dial fails, and sends the
// call again if it is refused, as by a server that is recycling its connection.
func (f *Forwarder) roundTripGRPC(ctx context.Context, x *exchange) (*http.Response, error) {
	body, _ := x.replay.startAttempt() // the first one is always possible
	for refusalCount := 0; ; {
		if err := x.lease.UsePort(x.Port); err != nil {
			return nil, err
		}
		// net/http does not report when it has connected, so release the permit that limits concurrent dials
		// now. Passing true (the dial was delayed) keeps that limit from being raised.
		x.lease.MarkConnected(true)
		resp, err := f.transport.RoundTripGRPC(x.newGRPCRequest(ctx, body))
		if err == nil || ctx.Err() != nil {
			return resp, err
		}
		var dialErr *upstream.DialError
		if !errors.As(err, &dialErr) && !upstream.IsRefusal(err) {
			return nil, err
		}
		var canReplay bool
		body, canReplay = x.replay.startAttempt()
		switch {
		case dialErr != nil:
			if err := x.failOver(dialErr, dialErr.Timeout()); err != nil {
				return nil, err
			}
		case !canReplay || refusalCount == maxRefusals:
			return nil, errors.Join(errRefused, err)
		default:
			if refusalCount > 0 && !notify.Sleep(ctx, time.Duration(refusalCount)*refusalBackoff) {
				return nil, context.Cause(ctx)
			}
			refusalCount++
		}
		if x.waitedForReplica || dialErr == nil {
			x.restartHeaderTimeout()
		}
	}
}

// newGRPCRequest returns one attempt's request to the exchange's replica.
func (x *exchange) newGRPCRequest(ctx context.Context, body io.ReadCloser) *http.Request {
	request := upstream.NewHTTP2Request(x.lease.Address, x.requestHeader(x.yieldHeaderFields))
	request.RemoteAddr = x.inbound.RemoteAddr
	request.Body = body
	return request.WithContext(ctx)
}
