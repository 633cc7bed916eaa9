package message

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	bodyrate "github.com/slimfaas/slimfaas/edge/internal/limit/bodyrate"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
)

// Errors of Body.
var (
	ErrTooLarge = errors.New("the request body is over the limit")
	ErrFull     = errors.New("too many requests are being taken at this moment")
	ErrShare    = errors.New("this caller has as many requests being taken as one may")
)

// bodyIdle is how long a caller may send nothing of its body before the request is given up.
const bodyIdle = time.Minute

// readStep is how much of a body is made room for at first, in bytes: what a caller declares costs nothing before it comes.
const readStep = 64 << 10

// Budget bounds what requests held in memory may take together, and what those of one caller may. The zero Budget admits nothing.
type Budget struct {
	calls, bytes *quota.Pool
}

// NewBudget returns a budget of so many requests and bytes of body at a time.
func NewBudget(maxCalls, maxBytes int64, rule quota.Rule) *Budget {
	return &Budget{calls: quota.NewPool("requests being taken", maxCalls, rule), bytes: quota.NewPool("bytes being taken", maxBytes, rule)}
}

// Calls is how many requests have a place.
func (b *Budget) Calls() int64 { return b.calls.Held() }

// Share is what one request has taken from a Budget. Give it back with Release. Not safe for concurrent use.
type Share struct {
	of     *Budget
	caller quota.Caller
	bytes  int64
}

// Begin takes the place of one request, or answers ErrFull, or ErrShare where it is the caller that holds too much.
func (b *Budget) Begin(caller quota.Caller) (*Share, error) {
	if err := b.calls.Take(caller, 1); err != nil {
		return nil, refusal(err)
	}
	return &Share{of: b, caller: caller}, nil
}

// Take adds n bytes to the share, or answers as Begin does and adds nothing.
func (s *Share) Take(n int64) error {
	if err := s.of.bytes.Take(s.caller, n); err != nil {
		return refusal(err)
	}
	s.bytes += n
	return nil
}

func refusal(err error) error {
	if errors.Is(err, quota.ErrShare) {
		return ErrShare
	}
	return ErrFull
}

// Release gives everything back. Only the first call does.
func (s *Share) Release() {
	if s.of == nil {
		return
	}
	s.of.bytes.Give(s.caller, s.bytes)
	s.of.calls.Give(s.caller, 1)
	s.of = nil
}

// Body reads the whole body of a request, of any method, within limit and share. After ErrTooLarge or ErrFull the connection
// is closed behind the answer, so that the rest of the body is never read.
func Body(w http.ResponseWriter, r *http.Request, limit int64, share *Share) ([]byte, error) {
	if r.Body == nil || r.Body == http.NoBody || r.ContentLength == 0 {
		return nil, nil
	}
	if r.ContentLength > limit {
		w.Header().Set("Connection", "close")
		return nil, ErrTooLarge
	}
	body, err := read(w, r, limit, share)
	if err != nil {
		w.Header().Set("Connection", "close")
	}
	return body, err
}

// BodyOrRest reads the body of a request as Body does, if it has at most inline bytes. Of a larger one, up to limit, it gives what
// is still to be read, with what was read already in front of it.
func BodyOrRest(w http.ResponseWriter, r *http.Request, inline, limit int64, share *Share) ([]byte, *Rest, error) {
	if inline >= limit || r.Body == nil || r.ContentLength >= 0 && r.ContentLength <= inline {
		body, err := Body(w, r, limit, share)
		return body, nil, err
	}
	if r.ContentLength > limit {
		w.Header().Set("Connection", "close")
		return nil, nil, ErrTooLarge
	}
	rest := newRest(w, r, limit)
	if r.ContentLength > inline {
		return nil, rest, nil
	}
	var body []byte
	for int64(len(body)) <= inline {
		if len(body) == cap(body) {
			if err := share.Take(readStep); err != nil {
				rest.Close()
				return nil, nil, rest.fail(err)
			}
			body = append(make([]byte, 0, cap(body)+readStep), body...)
		}
		n, err := rest.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case errors.Is(err, io.EOF):
			rest.Close()
			return body, nil, nil
		case err != nil:
			rest.Close()
			return nil, nil, err
		}
	}
	rest.begin = body
	return nil, rest, nil
}

// Rest is a body that is read while it comes: errors are ErrTooLarge, or that it broke off or came too slowly.
type Rest struct {
	w       http.ResponseWriter
	control *http.ResponseController
	from    io.Reader
	begin   []byte    // read already
	slow    time.Time // a Read that has not come to its end by then is too slow; zero: none
	began   time.Time
	read    int64 // bytes
}

func newRest(w http.ResponseWriter, r *http.Request, limit int64) *Rest {
	return &Rest{w: w, control: http.NewResponseController(w), from: http.MaxBytesReader(w, r.Body, limit), began: time.Now()}
}

// Within gives the reads from now on so long together: a caller that sends a byte now and then holds nothing for ever.
func (r *Rest) Within(t time.Duration) { r.slow = time.Now().Add(t) }

// Read implements io.Reader.
func (r *Rest) Read(p []byte) (int, error) {
	if len(r.begin) > 0 {
		n := copy(p, r.begin)
		r.begin = r.begin[n:]
		if len(r.begin) == 0 {
			r.begin = nil // lets it go
		}
		return n, nil
	}
	deadline := bodyrate.Due(r.began, time.Now(), r.read, bodyIdle)
	if !r.slow.IsZero() && r.slow.Before(deadline) {
		deadline = r.slow
	}
	_ = r.control.SetReadDeadline(deadline)
	n, err := r.from.Read(p)
	r.read += int64(n)
	var large *http.MaxBytesError
	switch {
	case err == nil, errors.Is(err, io.EOF):
		return n, err
	case errors.As(err, &large):
		return n, r.fail(ErrTooLarge)
	default:
		return n, r.fail(fmt.Errorf("reading the request body: %w", err))
	}
}

// fail closes the connection behind the answer, so that the rest is never read.
func (r *Rest) fail(err error) error {
	r.w.Header().Set("Connection", "close")
	return err
}

// Abandon says that the rest is not wanted: the connection is closed behind the answer.
func (r *Rest) Abandon() { _ = r.fail(nil) }

// Close takes the deadline back: without one left behind, net/http watches for the caller's going away again.
func (r *Rest) Close() { _ = r.control.SetReadDeadline(time.Time{}) }

func read(w http.ResponseWriter, r *http.Request, limit int64, share *Share) ([]byte, error) {
	control := http.NewResponseController(w)
	// Without a deadline left behind, net/http watches for the caller's going away again. Writers that have none (tests) say so.
	defer func() { _ = control.SetReadDeadline(time.Time{}) }()
	from := http.MaxBytesReader(w, r.Body, limit)
	var body []byte
	for began := time.Now(); ; {
		if len(body) == cap(body) {
			step := int64(readStep)
			if r.ContentLength > 0 { // one spare byte: the read that finds the end needs room
				step = min(max(step, int64(cap(body))), r.ContentLength+1-int64(cap(body)))
			}
			if err := share.Take(step); err != nil {
				return nil, err
			}
			body = append(make([]byte, 0, int64(cap(body))+step), body...)
		}
		_ = control.SetReadDeadline(bodyrate.Due(began, time.Now(), int64(len(body)), bodyIdle))
		n, err := from.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		var large *http.MaxBytesError
		switch {
		case errors.Is(err, io.EOF):
			return body, nil
		case errors.As(err, &large):
			return nil, ErrTooLarge
		case err != nil:
			return nil, fmt.Errorf("reading the request body: %w", err)
		}
	}
}
