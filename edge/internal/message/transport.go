package message

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxDiscardBytes is how much of an unneeded response body is read so that the connection can be reused.
const maxDiscardBytes = 1 << 20

// Transport sends stored requests to replicas. It never sends a request twice to the same path.
type Transport struct {
	// Upstream provides the connections to replicas.
	Upstream upstream.Transport
}

// Response summarizes a function's response.
type Response struct {
	Status     int
	RetryAfter string // the Retry-After header, unparsed
	Redirect   string // the location of a 3xx response, for display; may be empty
	// Stored is the response for the caller to fetch later. It is nil unless SendCall was given a
	// Reservation.
	Stored *wire.StoredAnswer
}

// SendEvent sends an event's request to a replica and waits for the response, of whose body it discards up to
// 1 MiB. Only the response header matters: a body that is truncated or outlasts ctx is not an error. Fields
// in extra, which may be nil, override those of the request and keep their case.
//
// If the function redirects to the same path with a trailing slash added or removed, the request is repeated
// there with its method and body, and the second response is returned. A status that DefaultPublish lists as
// a success is never followed.
func (t Transport) SendEvent(
	ctx context.Context, to Target, request *wire.StoredRequest, extra http.Header,
) (Response, error) {
	s := t.newSendState(&to, request, extra)
	s.successStatuses = to.Spec.Configuration.DefaultPublish.HttpStatusSuccess
	err := s.run(ctx)
	return s.response, err
}

// SendCall is like SendEvent for an async call, so DefaultAsync lists the success statuses. If body is not
// nil, it replaces the request's body. If memory is not nil, the response is stored with a body of up to
// wire.MaxAnswerBody bytes, which stay charged to memory.
func (t Transport) SendCall(
	ctx context.Context, to Target, request *wire.StoredRequest, body *upstream.Body, extra http.Header,
	memory *Reservation,
) (resp Response, err error) {
	s := t.newSendState(&to, request, extra)
	s.memory, s.successStatuses = memory, to.Spec.Configuration.DefaultAsync.HttpStatusSuccess
	if body != nil {
		s.body = *body
	}
	err = s.run(ctx)
	return s.response, err
}

// sendState is the state of one request in flight. It lives on the heap because each call of an event runs in
// a new goroutine, whose stack would otherwise have to grow once more.
type sendState struct {
	transport       upstream.Transport
	spec            *function.Specification
	peer            upstream.Peer
	request         *wire.StoredRequest
	extra           http.Header
	head            upstream.RequestHeader
	body            upstream.Body
	memory          *Reservation
	successStatuses []int        // statuses that mean the work is done; never followed as redirects
	view            *requestView // the view being sent
	response        Response
	nextView        *requestView // the view to send next; nil when done
}

func (t Transport) newSendState(to *Target, request *wire.StoredRequest, extra http.Header) *sendState {
	return &sendState{
		transport: t.Upstream, spec: to.Spec,
		peer:    upstream.Peer{Address: to.Address, Status: to.Known, OnConnect: to.OnConnect},
		request: request, extra: extra,
		body: upstream.Body{Size: int64(len(request.GetBody())), Bytes: request.GetBody()}, nextView: to.newView(request),
	}
}

// run sends the request, and repeats it once after a trailing-slash redirect.
func (s *sendState) run(ctx context.Context) (err error) {
	for err == nil && s.nextView != nil {
		s.advanceView()
		err = upstream.RoundTrip(ctx, s.transport, s.peer, s.head, s.body, s.handleResponse)
	}
	return err
}

// advanceView makes nextView the current view.
func (s *sendState) advanceView() {
	s.view, s.nextView = s.nextView, nil
	s.head = s.view.buildHead(s.request, s.extra)
}

func (s *sendState) handleResponse(resp *http.Response) {
	s.response = Response{Status: resp.StatusCode, RetryAfter: resp.Header.Get("Retry-After")}
	if resp.StatusCode >= 300 && resp.StatusCode <= 399 {
		s.handleRedirect(resp)
	}
	if s.memory != nil && s.nextView == nil {
		s.view.rewriter.Rewrite(resp.Header)
		s.response.Stored = toStoredResponse(resp, s.memory)
		return
	}
	_, _ = io.CopyN(io.Discard, resp.Body, maxDiscardBytes)
}

func (s *sendState) handleRedirect(resp *http.Response) {
	location, ok := s.view.parseRedirect(resp)
	if !ok {
		return
	}
	s.response.Redirect = location.String()
	if !slices.Contains(s.successStatuses, resp.StatusCode) {
		s.nextView = s.view.followSlashRedirect(location, resp.StatusCode, s.spec, s.request)
	}
}

// DescribeError returns a short description of why a request got no response. It contains no addresses and is
// fit to be stored and shown to users. timeout is the timeout that applied, and section names the part of
// SlimFaas/Configuration that sets it.
func DescribeError(err error, timeout time.Duration, section string) string {
	var dns *net.DNSError
	var op *net.OpError
	switch {
	// Checked first, because it also matches DeadlineExceeded.
	case errors.As(err, &op) && op.Op == "dial" && op.Timeout():
		return "the replica was ready, and took no connection in time: " +
			"it does fewer things at once than it gets calls (SlimFaas/NumberParallelRequestPerPod)"
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("no answer within %s (%s.HttpTimeout of SlimFaas/Configuration)", timeout, section)
	case errors.Is(err, context.Canceled):
		return "the try was cancelled"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return "connection reset by the function"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the function closed the connection without an answer"
	case errors.As(err, &dns):
		return "the replica's host name was not found"
	}
	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		err = wrapped.Err
	}
	text := err.Error()
	// Truncation can split a rune, and protobuf strings must be valid UTF-8.
	return strings.ToValidUTF8(text[:min(len(text), 300)], "?")
}

// IsDialError reports whether err means that no connection to the replica was established.
func IsDialError(err error) bool {
	var dialErr *upstream.DialError
	return errors.As(err, &dialErr)
}
