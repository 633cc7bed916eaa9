package storedrequest

import (
	"cmp"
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
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxDiscardBytes is how much of an unneeded response body is read so that the connection can be reused.
const maxDiscardBytes = 1 << 20

var errIncompleteResponse = errors.New("the response is incomplete")

// Transport sends stored requests to replicas.
type Transport struct {
	// Upstream provides the connections to replicas.
	Upstream upstream.Transport
}

// Response summarizes a function's response.
type Response struct {
	Status     int
	RetryAfter string // the Retry-After header, unparsed
	Redirect   string // the location of a 3xx response, for display; may be empty
	Refusal    string // why a worker's edge did not pass the request on; may be empty
	// Stored is the response for the caller to fetch later. If SendCall was given no Reservation, it is
	// the beginning of an unsuccessful response, or nil.
	Stored *wire.StoredAnswer
}

// SendEvent sends an event's request to a replica and waits for the response. Only the response header
// matters: up to 1 MiB of the body is read and discarded, and a body that is truncated or outlasts ctx is not
// an error. Fields in extraHeaders, which may be nil, override those of the request and keep their case.
//
// If the function redirects to the same path with a trailing slash added or removed, the request is repeated
// there with its method and body, and the second response is returned. A redirect is not followed if the
// function's DefaultPublish configuration lists its status as a success.
func (t Transport) SendEvent(
	ctx context.Context, target Target, request *wire.StoredRequest, extraHeaders http.Header,
) (Response, error) {
	s := t.newSendState(&target, request, extraHeaders)
	s.successStatuses = target.Spec.Configuration.DefaultPublish.HttpStatusSuccess
	s.reuse = upstream.ReusePolicyFor(request.GetMethod(), s.body.Size > 0)
	err := s.run(ctx)
	return s.response, err
}

// SendCall is like SendEvent for an async call, and takes the success statuses from the function's
// DefaultAsync configuration. If body is not nil, it replaces the request's body. If responseMemory is not
// nil, Response.Stored holds the response with a body of up to wire.MaxResponseBody bytes, which are added to
// that reservation.
//
// A handler can send its status before it does the work. A response with a 2xx status other than 202 is therefore
// read to its end, and is an error if it breaks off or is still open at ctx's deadline.
//
// Whatever its method, the request is not repeated if its connection closes, because the queue counts the attempts.
func (t Transport) SendCall(
	ctx context.Context, target Target, request *wire.StoredRequest, body *upstream.Body, extraHeaders http.Header,
	responseMemory *Reservation,
) (resp Response, err error) {
	s := t.newSendState(&target, request, extraHeaders)
	s.responseMemory = responseMemory
	s.successStatuses = target.Spec.Configuration.DefaultAsync.HttpStatusSuccess
	s.isAsyncCall = true
	s.reuse = upstream.ReuseIfReliable
	if body != nil {
		s.body = *body
	}
	err = s.run(ctx)
	if err == nil && s.bodyErr != nil {
		err = fmt.Errorf("%w: %w", errIncompleteResponse, cmp.Or(ctx.Err(), s.bodyErr))
	}
	return s.response, err
}

// sendState is the state of one request in flight. It is allocated on the heap to keep stack frames small:
// each delivery of an event runs in a new goroutine, and growing that goroutine's stack is costly.
type sendState struct {
	transport       upstream.Transport
	spec            *function.Specification
	peer            upstream.Peer
	reuse           upstream.ReusePolicy
	storedRequest   *wire.StoredRequest
	extraHeaders    http.Header
	requestHeader   upstream.RequestHeader
	body            upstream.Body
	responseMemory  *Reservation
	isAsyncCall     bool
	bodyErr         error // why the response that would complete an async call has broken off
	successStatuses []int // statuses that mean the work is done; never followed as redirects
	currentRequest  *outboundRequest
	response        Response
	nextRequest     *outboundRequest // nil when there is nothing more to send
}

func (t Transport) newSendState(target *Target, request *wire.StoredRequest, extraHeaders http.Header) *sendState {
	return &sendState{
		transport: t.Upstream,
		spec:      target.Spec,
		peer: upstream.Peer{
			Address:   target.Address,
			SpeaksH2C: target.SpeaksH2C,
			Status:    target.ReplicaStatus,
			OnConnect: target.OnConnect,
		},
		storedRequest: request,
		extraHeaders:  extraHeaders,
		body:          upstream.Body{Size: int64(len(request.GetBody())), Bytes: request.GetBody()},
		nextRequest:   target.newOutboundRequest(request),
	}
}

// run sends the request, and repeats it once after a trailing-slash redirect.
func (s *sendState) run(ctx context.Context) (err error) {
	for err == nil && s.nextRequest != nil {
		s.advanceToNextRequest()
		err = upstream.RoundTrip(ctx, s.transport, s.peer, s.reuse, s.requestHeader, s.body, s.handleResponse)
	}
	return err
}

// advanceToNextRequest makes nextRequest the current request and builds its header.
func (s *sendState) advanceToNextRequest() {
	s.currentRequest, s.nextRequest = s.nextRequest, nil
	s.requestHeader = s.currentRequest.buildRequestHeader(s.storedRequest, s.extraHeaders)
}

func (s *sendState) handleResponse(resp *http.Response) {
	s.response = Response{Status: resp.StatusCode, RetryAfter: resp.Header.Get("Retry-After")}
	if resp.StatusCode >= 400 && s.spec.MaxMessage > 0 { // only functions of workers have a message limit
		s.response.Refusal = resp.Header.Get(HeaderRefusal)
	}
	if resp.StatusCode >= 300 && resp.StatusCode <= 399 {
		s.handleRedirect(resp)
	}
	if s.responseMemory != nil && s.nextRequest == nil {
		s.currentRequest.locationRewriter.Rewrite(resp.Header)
		s.response.Stored = toStoredResponse(resp, s.responseMemory)
	} else if s.isAsyncCall && resp.StatusCode >= 300 {
		s.response.Stored = readExcerpt(resp)
	}
	s.discardBody(resp)
}

// discardBody reads what is left of a response: all of it if it would complete an async call.
func (s *sendState) discardBody(resp *http.Response) {
	claimsCompletion := resp.StatusCode >= 200 && resp.StatusCode < 300 && resp.StatusCode != http.StatusAccepted
	if !s.isAsyncCall || !claimsCompletion {
		_, _ = io.CopyN(io.Discard, resp.Body, maxDiscardBytes)
		return
	}
	_, err := io.Copy(io.Discard, resp.Body)
	// A server that closes a connection with an unread request body resets it, which discards the end of its response.
	closes := resp.Close || upstream.KeepsUnreadBody(resp.Header) // such a server hangs up on what it takes for a request
	hasIgnoredBody := s.body.Size > 0 && closes && errors.Is(err, syscall.ECONNRESET)
	if !hasIgnoredBody {
		s.bodyErr = err
	}
}

// readExcerpt returns the part of a response that a dead letter keeps, or nil if it has no body.
func readExcerpt(resp *http.Response) *wire.StoredAnswer {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, wire.MaxResponseExcerpt)) // a truncated body is still of use
	if len(body) == 0 {
		return nil
	}
	excerpt := &wire.StoredAnswer{Status: uint32(resp.StatusCode), Body: body}
	if encoding := resp.Header.Get("Content-Encoding"); encoding != "" {
		excerpt.Headers = []*wire.Header{{Name: "Content-Encoding", Values: []string{fmt.Sprintf("%.32s", encoding)}}}
	}
	return excerpt
}

func (s *sendState) handleRedirect(resp *http.Response) {
	location, ok := s.currentRequest.parseRedirect(resp)
	if !ok {
		return
	}
	s.response.Redirect = location.String()
	if !slices.Contains(s.successStatuses, resp.StatusCode) {
		s.nextRequest = s.currentRequest.followSlashRedirect(location, resp.StatusCode, s.spec, s.storedRequest)
	}
}

// DescribeError returns a short description of why a request got no response. It contains no addresses and is
// fit to be stored and shown to users. timeout is the timeout that applied, and configSection names the
// section of the SlimFaas/Configuration annotation that sets it, such as "DefaultAsync".
func DescribeError(err error, timeout time.Duration, configSection string) string {
	var dnsErr *net.DNSError
	var opErr *net.OpError
	switch {
	// The first three cases also match DeadlineExceeded.
	case errors.As(err, &opErr) && opErr.Op == "dial" && opErr.Timeout():
		return "the replica was ready but did not accept the connection in time: it gets more concurrent calls than it can " +
			"handle (lower SlimFaas/NumberParallelRequestPerPod)"
	case errors.Is(err, upstream.ErrUploadTimeout):
		return fmt.Sprintf("the function responded, but did not read the whole request body within %s "+
			"(%s.HttpTimeout of SlimFaas/Configuration)", userinput.FormatDuration(timeout), configSection)
	case errors.Is(err, errIncompleteResponse) && errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("the response began, but did not end within %s (%s.HttpTimeout of SlimFaas/Configuration)",
			userinput.FormatDuration(timeout), configSection)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("no response within %s (%s.HttpTimeout of SlimFaas/Configuration)",
			userinput.FormatDuration(timeout), configSection)
	case errors.Is(err, context.Canceled):
		return "the attempt was cancelled"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return wire.ReasonConnectionReset
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return wire.ReasonConnectionClosed
	case errors.As(err, &dnsErr):
		return "the replica's host name was not found"
	}
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		err = urlErr.Err
	}
	// Protobuf strings must be valid UTF-8.
	return strings.ToValidUTF8(truncate.Prefix(err.Error(), 300), "?")
}

// IsDialError reports whether err means that no connection to the replica was established.
func IsDialError(err error) bool {
	var dialErr *upstream.DialError
	return errors.As(err, &dialErr)
}
