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

// maxAnswerBody is how much of an answer nobody will see is read so that the connection can be used again, in bytes.
const maxAnswerBody = 1 << 20

// Transport sends stored requests, each at most once to one path.
type Transport struct {
	// By is how replicas are reached.
	By upstream.Carrier
}

// Answer is what is kept of a function's answer.
type Answer struct {
	Status     int
	RetryAfter string // the header as the function sent it
	Redirect   string // where a 3xx answer pointed, for people; empty: nowhere
	// Stored is the answer for its caller to read later; nil unless it was sent with SendKeeping.
	Stored *wire.StoredAnswer
}

// Send sends the stored request to a replica and waits for the whole answer, whose body is dropped (at most 1 MiB of it
// is waited for). The headers decide: a body that breaks off or outlives ctx changes nothing. extra (may be nil) is set
// over the request's own headers, in the case given. If the function redirects to the same path with a slash more or
// less at its end, the request is sent there, with its method and body, and the second answer counts. Send is for
// events: it does not follow a status that DefaultPublish lists as a success.
func (t Transport) Send(ctx context.Context, to Target, request *wire.StoredRequest, extra http.Header) (Answer, error) {
	s := t.sending(&to, request, extra)
	s.success = to.Spec.Configuration.DefaultPublish.HttpStatusSuccess
	err := s.do(ctx)
	return s.answer, err
}

// SendKeeping is Send, with a body from elsewhere unless it is nil. It keeps the answer, with a body of at most wire.MaxAnswerBody,
// within share, which has it from then on. A nil share keeps nothing. It is for async calls, so DefaultAsync lists the successes.
func (t Transport) SendKeeping(
	ctx context.Context, to Target, request *wire.StoredRequest, body *upstream.Body, extra http.Header, share *Share,
) (answer Answer, err error) {
	s := t.sending(&to, request, extra)
	s.share, s.success = share, to.Spec.Configuration.DefaultAsync.HttpStatusSuccess
	if body != nil {
		s.body = *body
	}
	err = s.do(ctx)
	return s.answer, err
}

// sending is a request on its way. It is on the heap: the stack of a new goroutine, which each call of an event has, would have to
// grow for it once more.
type sending struct {
	by      upstream.Carrier
	spec    *function.Specification
	peer    upstream.Peer
	request *wire.StoredRequest
	extra   http.Header
	head    upstream.Head
	body    upstream.Body
	share   *Share
	success []int  // statuses that mean the work is done, and are never followed
	sees    *sight // as the function sees it now
	answer  Answer
	next    *sight // the answer only wants another slash: the sight with that
}

func (t Transport) sending(to *Target, request *wire.StoredRequest, extra http.Header) *sending {
	return &sending{
		by: t.By, spec: to.Spec, peer: upstream.Peer{Address: to.Address, Known: to.Known, OnConnect: to.OnConnect},
		request: request, extra: extra,
		body: upstream.Body{Size: int64(len(request.GetBody())), Bytes: request.GetBody()}, next: to.sees(request),
	}
}

// do sends the request, and once more where the function only wants another slash.
func (s *sending) do(ctx context.Context) (err error) {
	for err == nil && s.next != nil {
		s.turn()
		err = upstream.Once(ctx, s.by, s.peer, s.head, s.body, s.read)
	}
	return err // Explain says what it means
}

// turn to the next sight.
func (s *sending) turn() {
	s.sees, s.next = s.next, nil
	s.head = s.sees.head(s.request, s.extra)
}

func (s *sending) read(resp *http.Response) {
	s.answer = Answer{Status: resp.StatusCode, RetryAfter: resp.Header.Get("Retry-After")}
	if resp.StatusCode >= 300 && resp.StatusCode <= 399 {
		s.redirected(resp)
	}
	if s.share != nil && s.next == nil {
		s.sees.place.Correct(resp.Header)
		s.answer.Stored = stored(resp, s.share)
		return
	}
	_, _ = io.CopyN(io.Discard, resp.Body, maxAnswerBody)
}

func (s *sending) redirected(resp *http.Response) {
	place, ok := s.sees.redirected(resp)
	if !ok {
		return
	}
	s.answer.Redirect = place.String()
	if !slices.Contains(s.success, resp.StatusCode) {
		s.next = s.sees.slashed(place, resp.StatusCode, s.spec, s.request)
	}
}

// Explain says in a few words why no answer came, without addresses, fit to be stored and shown. timeout is what ctx
// allowed, by section of SlimFaas/Configuration.
func Explain(err error, timeout time.Duration, section string) string {
	var dns *net.DNSError
	var op *net.OpError
	switch {
	case errors.As(err, &op) && op.Op == "dial" && op.Timeout(): // first: it is a DeadlineExceeded too
		return "the replica was ready, and took no connection in time: it does fewer things at once than it gets calls (SlimFaas/NumberParallelRequestPerPod)"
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
	return strings.ToValidUTF8(text[:min(len(text), 300)], "?") // cut first: half a letter is no letter, and no message may carry it
}

// Unreachable says that no connection came about.
func Unreachable(err error) bool {
	var dialing *upstream.DialError
	return errors.As(err, &dialing)
}
