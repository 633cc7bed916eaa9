package proxy

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
)

// isGRPC reports whether r is a gRPC call. Such a call needs HTTP/2 end to end, with trailers and
// full duplex. The variants over HTTP/1 (gRPC-Web, Connect) need nothing special.
func isGRPC(r *http.Request) bool {
	const grpcMediaType = "application/grpc"
	if r.ProtoMajor != 2 {
		return false
	}
	contentType := r.Header.Get("Content-Type")
	return strings.HasPrefix(contentType, grpcMediaType) && !strings.HasPrefix(contentType[len(grpcMediaType):], "-web")
}

// serveGRPC forwards a gRPC call.
func (f *Forwarder) serveGRPC(w http.ResponseWriter, r *http.Request, x *exchange) {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer x.startHeaderTimer(cancel)()
	resp, err := f.roundTripGRPC(ctx, r, x)
	if err == nil {
		defer func() {
			cancel(nil) // otherwise Close waits for the caller's next message
			_ = resp.Body.Close()
		}()
		err = x.processResponseHeader(resp.Header)
	}
	if err != nil {
		f.writeError(w, x, x.failureCause(ctx, err))
		return
	}
	if resp.ContentLength == 0 && resp.Header["Grpc-Status"] != nil {
		// This is a Trailers-Only response. Clients read its status only if the header ends the stream.
		writeTrailersOnly(w, resp)
		return
	}
	// The HTTP/2 transport does not reveal how many bytes it has buffered. Reporting 0 flushes after every
	// read.
	if err := f.relayResponse(w, resp, func() int { return 0 }); err != nil {
		x.abortResponse(err)
	}
}

// writeTrailersOnly forwards a response that consists of its header.
func writeTrailersOnly(w http.ResponseWriter, resp *http.Response) {
	headerOnly := *resp
	headerOnly.Body = http.NoBody
	w.Header()["Content-Length"] = nil                // net/http would add one, which clients show as metadata
	_, _ = writeHeaderAndBufferedBody(w, &headerOnly) // only writing a body can fail
}

// roundTripGRPC sends the call to the exchange's replica, and fails over to another if the dial fails.
func (f *Forwarder) roundTripGRPC(ctx context.Context, r *http.Request, x *exchange) (*http.Response, error) {
	outHeader := http.Header{"User-Agent": {""}} // suppresses Go's default
	x.yieldHeaderFields(func(name, value string) {
		if name == "User-Agent" {
			outHeader[name] = nil
		}
		outHeader[name] = append(outHeader[name], value)
	})
	for {
		if err := x.lease.UsePort(x.Port); err != nil {
			return nil, err
		}
		// net/http does not report when it has connected, so release the permit that limits concurrent dials
		// now. Passing true (the dial was delayed) keeps that limit from being raised.
		x.lease.MarkConnected(true)
		path := x.Path
		if strings.HasPrefix(path, "//") { // net/url would parse what follows as a host
			path = "//" + x.lease.Address + path
		}
		outReq := (&http.Request{
			Method: r.Method, URL: &url.URL{
				Scheme: "http", Host: x.lease.Address, Opaque: path, RawQuery: x.Query, ForceQuery: x.ForceQuery,
			}, Host: x.upstreamHost(),
			// Without a Body, net/http may send the request twice.
			Proto: "HTTP/2.0", ProtoMajor: 2, Header: outHeader, ContentLength: r.ContentLength, Body: emptyBody{},
		}).WithContext(ctx)
		if x.body != nil {
			outReq.Body = x.newBodyReader(r.Body)
		}
		resp, err := f.transport.RoundTripGRPC(outReq)
		var dialErr *upstream.DialError
		if err == nil || ctx.Err() != nil || !errors.As(err, &dialErr) || x.bodyBytesRead.Load() > 0 {
			return resp, err
		}
		if err := x.failOver(dialErr, dialErr.Timeout()); err != nil {
			return nil, err
		}
	}
}
