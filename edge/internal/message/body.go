package message

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/bodyrate"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
)

// Errors returned by ReadBody and by a Budget.
var (
	ErrTooLarge    = errors.New("the request body is over the limit")
	ErrFull        = errors.New("too many requests are being taken at this moment")
	ErrCallerQuota = errors.New("this caller has as many requests being taken as one may")
)

// bodyIdleTimeout is how long a caller may pause in the middle of its body before the request fails.
const bodyIdleTimeout = time.Minute

// readStep is the initial size of a body buffer, in bytes. Buffers grow as data arrives, so a large
// Content-Length alone reserves no memory.
const readStep = 64 << 10

// Budget limits the number of requests held in memory and the size of their bodies, in total and per caller.
// Create it with NewBudget.
type Budget struct {
	calls, bytes *quota.Pool
}

// NewBudget returns a Budget for maxCalls concurrent requests with maxBytes of body in total. rule sets the
// part that one caller may use.
func NewBudget(maxCalls, maxBytes int64, rule quota.Rule) *Budget {
	return &Budget{
		calls: quota.NewPool("requests being taken", maxCalls, rule),
		bytes: quota.NewPool("bytes being taken", maxBytes, rule),
	}
}

// InFlight returns the number of requests that hold a Reservation.
func (b *Budget) InFlight() int64 { return b.calls.Held() }

// Reservation is the part of a Budget that one request uses. It must be released, and is not safe for
// concurrent use.
type Reservation struct {
	budget *Budget
	caller quota.Caller
	bytes  int64
}

// Reserve admits one request. It returns ErrFull if the budget is exhausted, or ErrCallerQuota if the
// caller's part is.
func (b *Budget) Reserve(caller quota.Caller) (*Reservation, error) {
	if err := b.calls.Take(caller, 1); err != nil {
		return nil, budgetError(err)
	}
	return &Reservation{budget: b, caller: caller}, nil
}

// Grow adds n bytes to the reservation. It fails with the same errors as Reserve, and then adds nothing.
func (r *Reservation) Grow(n int64) error {
	if err := r.budget.bytes.Take(r.caller, n); err != nil {
		return budgetError(err)
	}
	r.bytes += n
	return nil
}

func budgetError(err error) error {
	if errors.Is(err, quota.ErrCallerLimit) {
		return ErrCallerQuota
	}
	return ErrFull
}

// Release returns the reservation to its Budget. Further calls do nothing.
func (r *Reservation) Release() {
	if r.budget == nil {
		return
	}
	r.budget.bytes.Release(r.caller, r.bytes)
	r.budget.calls.Release(r.caller, 1)
	r.budget = nil
}

// ReadBody reads the whole body of r, up to limit bytes, and charges it to memory. After an error, the
// connection is closed once the response is sent, so that the rest of the body is never read.
func ReadBody(w http.ResponseWriter, r *http.Request, limit int64, memory *Reservation) ([]byte, error) {
	if r.Body == nil || r.Body == http.NoBody || r.ContentLength == 0 {
		return nil, nil
	}
	if r.ContentLength > limit {
		w.Header().Set("Connection", "close")
		return nil, ErrTooLarge
	}
	body, err := readAllWithinBudget(w, r, limit, memory)
	if err != nil {
		w.Header().Set("Connection", "close")
	}
	return body, err
}

// ReadOrStreamBody is like ReadBody for a body of at most inline bytes. For a larger one, up to limit, it
// returns a BodyStream that yields the body from its first byte.
func ReadOrStreamBody(
	w http.ResponseWriter, r *http.Request, inline, limit int64, memory *Reservation,
) ([]byte, *BodyStream, error) {
	if inline >= limit || r.Body == nil || r.ContentLength >= 0 && r.ContentLength <= inline {
		body, err := ReadBody(w, r, limit, memory)
		return body, nil, err
	}
	if r.ContentLength > limit {
		w.Header().Set("Connection", "close")
		return nil, nil, ErrTooLarge
	}
	stream := newBodyStream(w, r, limit)
	if r.ContentLength > inline {
		return nil, stream, nil
	}
	var body []byte
	for int64(len(body)) <= inline {
		if len(body) == cap(body) {
			if err := memory.Grow(readStep); err != nil {
				stream.Close()
				return nil, nil, stream.closeAfterResponse(err)
			}
			body = append(make([]byte, 0, cap(body)+readStep), body...)
		}
		n, err := stream.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case errors.Is(err, io.EOF):
			stream.Close()
			return body, nil, nil
		case err != nil:
			stream.Close()
			return nil, nil, err
		}
	}
	stream.buffered = body
	return nil, stream, nil
}

// BodyStream reads a request body as it arrives. Read fails with ErrTooLarge over the limit, and with another
// error if the body is truncated or arrives too slowly.
type BodyStream struct {
	w         http.ResponseWriter
	control   *http.ResponseController
	source    io.Reader
	buffered  []byte    // read from source, but not yet returned
	deadline  time.Time // set by SetReadTimeout; zero if there is none
	began     time.Time
	bytesRead int64
}

func newBodyStream(w http.ResponseWriter, r *http.Request, limit int64) *BodyStream {
	return &BodyStream{
		w: w, control: http.NewResponseController(w), source: http.MaxBytesReader(w, r.Body, limit), began: time.Now(),
	}
}

// SetReadTimeout limits the total time of the following reads, so that a caller that trickles its body cannot
// hold resources forever.
func (s *BodyStream) SetReadTimeout(t time.Duration) { s.deadline = time.Now().Add(t) }

// Read implements io.Reader.
func (s *BodyStream) Read(p []byte) (int, error) {
	if len(s.buffered) > 0 {
		n := copy(p, s.buffered)
		s.buffered = s.buffered[n:]
		if len(s.buffered) == 0 {
			s.buffered = nil // free the buffer
		}
		return n, nil
	}
	deadline := bodyrate.Deadline(s.began, time.Now(), s.bytesRead, bodyIdleTimeout)
	if !s.deadline.IsZero() && s.deadline.Before(deadline) {
		deadline = s.deadline
	}
	_ = s.control.SetReadDeadline(deadline)
	n, err := s.source.Read(p)
	s.bytesRead += int64(n)
	var tooLarge *http.MaxBytesError
	switch {
	case err == nil, errors.Is(err, io.EOF):
		return n, err
	case errors.As(err, &tooLarge):
		return n, s.closeAfterResponse(ErrTooLarge)
	default:
		return n, s.closeAfterResponse(fmt.Errorf("reading the request body: %w", err))
	}
}

// closeAfterResponse makes the server close the connection after the response instead of reading the rest of
// the body. It returns err.
func (s *BodyStream) closeAfterResponse(err error) error {
	s.w.Header().Set("Connection", "close")
	return err
}

// Abandon gives up on the rest of the body. The connection is closed after the response.
func (s *BodyStream) Abandon() { _ = s.closeAfterResponse(nil) }

// Close clears the read deadline, so that net/http can detect a disconnect of the caller again.
func (s *BodyStream) Close() { _ = s.control.SetReadDeadline(time.Time{}) }

func readAllWithinBudget(w http.ResponseWriter, r *http.Request, limit int64, memory *Reservation) ([]byte, error) {
	control := http.NewResponseController(w)
	// Clear the deadline, so that net/http can detect a disconnect again. Test writers may not support
	// deadlines.
	defer func() { _ = control.SetReadDeadline(time.Time{}) }()
	source := http.MaxBytesReader(w, r.Body, limit)
	var body []byte
	for began := time.Now(); ; {
		if len(body) == cap(body) {
			step := int64(readStep)
			if r.ContentLength > 0 { // one spare byte for the read that returns io.EOF
				step = min(max(step, int64(cap(body))), r.ContentLength+1-int64(cap(body)))
			}
			if err := memory.Grow(step); err != nil {
				return nil, err
			}
			body = append(make([]byte, 0, int64(cap(body))+step), body...)
		}
		_ = control.SetReadDeadline(bodyrate.Deadline(began, time.Now(), int64(len(body)), bodyIdleTimeout))
		n, err := source.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		var tooLarge *http.MaxBytesError
		switch {
		case errors.Is(err, io.EOF):
			return body, nil
		case errors.As(err, &tooLarge):
			return nil, ErrTooLarge
		case err != nil:
			return nil, fmt.Errorf("reading the request body: %w", err)
		}
	}
}
