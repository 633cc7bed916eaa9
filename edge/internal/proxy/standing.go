package proxy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/tcprelay"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// responseKind is what a drain may do with a response that is not gRPC.
type responseKind struct {
	connection replica.ConnectionKind
	// endsCleanly is true if the edge may end the response as if it were complete. That holds for server-sent events,
	// whose clients discard a partial event and reconnect. Any other response is aborted, or it would look complete.
	endsCleanly bool
}

// classifyResponse tells an event stream from the response to a request, which a drain lets finish.
func (x *exchange) classifyResponse(resp *http.Response) responseKind {
	if resp.ContentLength >= 0 {
		return responseKind{connection: replica.Response}
	}
	spec, method := x.lease.Function.Spec(), x.inbound.Method
	hasEvents := hasEventStreamType(resp.Header)
	switch {
	case hasEvents && method == http.MethodGet:
	case x.inbound.Header.Get("Mcp-Method") == "subscriptions/listen":
	case spec.HasNoWakeHeader(x.inbound.Header):
	case len(spec.NoWakePaths) > 0 && !spec.Wakes(method, x.subpath, ""):
	case method == http.MethodGet:
		return responseKind{connection: replica.StreamedGet}
	default:
		return responseKind{connection: replica.StreamedResponse}
	}
	return responseKind{connection: replica.EventStream, endsCleanly: hasEvents && resp.Header["Content-Encoding"] == nil}
}

func hasEventStreamType(header http.Header) bool {
	mediaType, _, _ := strings.Cut(header.Get("Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(mediaType), "text/event-stream")
}

// track begins to watch the call's traffic. See replica.Lease.TrackConnection.
func (x *exchange) track(kind replica.ConnectionKind, onClose func()) {
	if c := x.lease.TrackConnection(kind, x.Client, x.StreamIdleTimeout, onClose); c != nil {
		x.connection.Store(c)
	}
}

// trackBody is track for a response that is about to be relayed. It replaces resp.Body until restore is called.
func (x *exchange) trackBody(resp *http.Response, kind replica.ConnectionKind, onClose func()) (restore func()) {
	x.track(kind, onClose)
	body := resp.Body
	if body != http.NoBody {
		resp.Body = trackedBody{body, x}
	}
	return func() { resp.Body = body }
}

// trackedBody tells the exchange's connection about a response body. Between two reads, the relay is writing to the
// caller.
type trackedBody struct {
	io.ReadCloser
	x *exchange
}

func (b trackedBody) Read(p []byte) (int, error) {
	c := b.x.connection.Load()
	c.SetBlocked(false)
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		c.RecordBody(b.x.HeaderTimeout)
		c.SetBlocked(true)
	}
	return n, err
}

// recordActivity notes that bytes have passed in either direction.
func (x *exchange) recordActivity() { x.connection.Load().RecordActivity() }

// trackRelay watches an upgraded or TCP connection. The returned context is also done, with the cause
// tcprelay.ErrServerStopping, when the connection must be closed because its replica is about to stop.
func (x *exchange) trackRelay(ctx context.Context, kind replica.ConnectionKind) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	release = func() { cancel(tcprelay.ErrServerStopping) }
	x.track(kind, release)
	return ctx, release
}

// relayAndTrack is relayResponse for a response that is not gRPC. It ends an event stream when the replica is about to
// stop. isIntact is false if conn has been closed for that.
func (f *Forwarder) relayAndTrack(
	w http.ResponseWriter, x *exchange, resp *http.Response, conn upstream.Exchange,
) (isIntact bool, err error) {
	kind := x.classifyResponse(resp)
	needsTracking := kind.connection >= replica.StreamedGet || x.StreamIdleTimeout > 0
	if !needsTracking || resp.Body == http.NoBody || http1.BufferedBody(resp.Body) != nil {
		return true, f.relayResponse(w, x, resp, conn.Buffered)
	}
	closing, onClose := context.WithCancel(context.Background())
	defer onClose()
	stop := context.AfterFunc(closing, func() { _ = conn.Close() })
	defer x.trackBody(resp, kind.connection, onClose)()
	err = f.relayResponse(w, x, resp, conn.Buffered)
	isIntact = stop()
	if !isIntact && kind.endsCleanly && errors.Is(err, errResponseTruncated) {
		return false, nil
	}
	return isIntact, err
}
