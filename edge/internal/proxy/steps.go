package proxy

import (
	"bytes"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// A call is made in Steps only within these limits.
const (
	// StepsAnswer is the size of the answer with its head, in bytes.
	StepsAnswer = 32 << 10
	// StepsTime is the wait for the answer. The shortest timeout of a function is longer.
	StepsTime = 500 * time.Millisecond
)

// suitsSteps says whether a call that has ended with this answer could have been made in Steps.
func (x *exchange) suitsSteps(answer *http.Response) bool {
	return x.body == nil && !answer.Close && answer.ContentLength >= 0 && answer.ContentLength < StepsAnswer &&
		time.Since(x.Began) < StepsTime && !x.lease.Function.OfWorkers()
}

// Steps is Serve for somebody who reads and writes the connections, as the event loop does. Request and answer are
// plain, and each is there whole. In any other case the call goes on by Serve, with Call.Sent where the request is out.
//
// Steps makes one call after the other: Begin, Request, Answer. The rules give the same head for the same input, so
// Steps keeps the last head of each direction with that input.
type Steps struct {
	x       exchange
	fields  func(yield func(name, value string)) // x.fields, made once
	encoder upstream.Encoder
	answers http1.Responses
	w       *http1.Answer
	to      output // where w writes
	sent    sentHead
	relayed relayedHead
}

// sentHead is the head of the last request, and what decided on that head beside the request.
type sentHead struct {
	spec    *function.Specification
	address string
	out     []byte
}

// relayedHead is the head of the last answer, and all that decided on that head.
type relayedHead struct {
	came   []byte // empty: nothing is kept
	place  header.Place
	preset http.Header // what the edge's rules had set for the answer
	second int64       // unix, for the field Date
	out    []byte
	Relayed
}

// Relayed describes an answer.
type Relayed struct {
	// Status is 0 if the answer is not plain, or not there whole.
	Status int
	// Size is that of a plain answer as the replica sends it, and Body the body's part of Size.
	Size, Body int
}

// output collects what is written to a connection.
type output struct {
	net.Conn // nil: an answer that is there whole needs nothing but Write
	bytes    []byte
}

func (o *output) Write(p []byte) (int, error) {
	o.bytes = append(o.bytes, p...)
	return len(p), nil
}

// notEnding is for all answers: a server that ends takes its connections back first.
var notEnding atomic.Bool

// NewSteps returns Steps without a call.
func NewSteps() *Steps {
	s := &Steps{relayed: relayedHead{preset: http.Header{}}}
	s.fields, s.w = s.x.fields, http1.NewAnswer(&s.to, &notEnding)
	return s
}

// Begin returns the writer for the rules that judge the next request. Only the header of the writer counts.
func (s *Steps) Begin() http.ResponseWriter {
	s.w.Drop()
	s.w.Reset()
	s.to.bytes = nil
	return s.w
}

// Request adds to b what the call's replica is to be sent, and says on which connection. again says that r is the
// request of the last call, but for the bytes of its body.
func (s *Steps) Request(b []byte, r *http.Request, c *Call, again bool) (_ []byte, want upstream.Connection) {
	x, last, lease := &s.x, &s.sent, c.First
	if spec := lease.Function.Spec(); !again || spec != last.spec || lease.Address != last.address {
		*x = exchange{Call: *c, lease: lease, inbound: r, inline: http1.BodyOf(r)}
		x.describe(r)
		first := x.head(s.fields)
		first.Body = nil
		*last = sentHead{spec: spec, address: lease.Address, out: s.encoder.Append(last.out[:0], first)}
	}
	x.lease, x.out = lease, s.w.Header()
	return append(append(b, last.out...), x.inline...), upstream.WantedBy(r.Method, x.inline != nil)
}

// Answer adds to b what the caller gets for the bytes that have come from the replica, if these bytes are exactly one
// plain answer. The lease stays open.
func (s *Steps) Answer(b, came []byte, now time.Time) ([]byte, Relayed) {
	x, last := &s.x, &s.relayed
	x.place.Replica = x.lease.Address
	if len(came) == last.Size && last.repeats(came, x, now) {
		x.lease.Answered()
		return append(append(b, last.out...), came[len(last.came):]...), last.Relayed
	}
	answer, size := s.answers.Read(came) //nolint:bodyclose // the body is a part of came
	if answer == nil || size != len(came) {
		return b, Relayed{Size: size}
	}
	clear(last.preset)
	maps.Copy(last.preset, x.out)
	s.to.bytes = b
	_ = x.answered(answer.Header)  // fails only with a timer
	_, _ = relayWhole(s.w, answer) // the output takes everything
	s.w.End()
	out := s.to.bytes
	s.to.bytes = nil
	body := len(http1.Whole(answer.Body))
	last.Relayed = Relayed{Status: answer.StatusCode, Size: size, Body: body}
	last.came, last.place, last.second = last.came[:0], x.place, now.Unix()
	if x.Answered == nil {
		last.came = append(last.came, came[:size-body]...)
		last.out = append(last.out[:0], out[len(b):len(out)-body]...)
	}
	return out, last.Relayed
}

// repeats says whether the rules would make the same of this answer's head.
func (h *relayedHead) repeats(came []byte, x *exchange, now time.Time) bool {
	return len(h.came) > 0 && bytes.HasPrefix(came, h.came) && x.Answered == nil && h.place == x.place &&
		h.second == now.Unix() && maps.EqualFunc(h.preset, x.out, slices.Equal)
}
