package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

const (
	// inline is the size up to which a body goes out together with the head of its request, in bytes.
	inline = 16 << 10
	// reopens is how many idle connections in a row may turn out to be closed by their function.
	reopens = 64
)

// Body of a request that is sent whole. The zero Body: there is none.
type Body struct {
	Size int64
	// Bytes is the body where it is in memory.
	Bytes []byte
	// Open gives the body from its beginning where it is not in memory. Close ends a Read that is under way.
	Open func(ctx context.Context) io.ReadCloser
}

// Peer is the replica that a request is for. The request can go to no other.
type Peer struct {
	Address string
	// Known says whether the replica may still be called; nil: nobody can tell.
	Known interface{ Usable() bool }
	// OnConnect, if not nil, is called when the replica has accepted the connection.
	OnConnect func()
}

// Once sends a request to a replica, and waits for the answer until ctx ends. Only one that may be repeated is sent a second time, if its
// connection ends without a byte. read gets the answer, and reads as much of its body as it wants. h is without the body.
//
// A replica that does not take the connection in time, and does not refuse it either, is busy as long as it may be called: it is tried
// again until ctx ends. If that is not known, DialAgainFor is the limit. A *DialError says that it never took one.
func Once(ctx context.Context, by Carrier, to Peer, h Head, body Body, read func(*http.Response)) error {
	h.Length = body.Size
	if body.Open == nil && body.Size <= inline {
		h.Body = body.Bytes
	}
	want := WantedBy(h.Method, body.Size > 0)
	for again := 0; ; again++ {
		x, err := openPatiently(ctx, by, to, want)
		if err != nil {
			return err
		}
		if to.OnConnect != nil {
			to.OnConnect()
		}
		sent, err := once(ctx, x, h, body, read)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("calling the replica: %w", ctx.Err()) // and not what that looked like on the connection
		case sent && want == Any && Ended(x, err):
			want = Fresh
		case sent || again == reopens:
			return err
		} // else an idle connection that its function had closed: not a byte went out, so this is still the first time
	}
}

// openPatiently opens an exchange, and tries again while the replica is busy.
func openPatiently(ctx context.Context, by Carrier, to Peer, want Connection) (Exchange, error) {
	for began := time.Now(); ; {
		x, err := by.Open(ctx, to.Address, want)
		var dialing *DialError
		if err == nil || !errors.As(err, &dialing) || !dialing.Timeout() || ctx.Err() != nil || !to.busy(began) {
			return x, err //nolint:wrapcheck // a carrier's error is that of the call
		}
	}
}

// busy says whether a replica that has not taken a connection since began may do so yet.
func (p Peer) busy(began time.Time) bool {
	if p.Known != nil {
		return p.Known.Usable()
	}
	return time.Since(began) <= DialAgainFor-DialTimeout
}

// once uses the exchange up.
func once(ctx context.Context, x Exchange, h Head, body Body, read func(*http.Response)) (sent bool, err error) {
	keep := context.AfterFunc(ctx, func() { _ = x.Close() })
	var up *upload
	reusable := false
	var answer *http.Response
	defer func() {
		if keep() && reusable {
			x.Done(answer)
			return
		}
		_ = x.Close()
		up.stop()
	}()
	_ = x.AnswerUntil(time.Time{}, time.Time{}) // fails on a connection that is closed, which Send says
	if sent, err = x.Send(h); err != nil {
		return sent, err
	}
	if h.Length > 0 && h.Body == nil {
		up = begin(ctx, x, body)
	}
	if answer, err = x.Answer(func(*http.Response) {}); err != nil {
		return true, err
	}
	rest := &ending{Reader: answer.Body, ended: answer.Body == http.NoBody}
	if !rest.ended {
		answer.Body = rest
	}
	read(answer)
	reusable = rest.ended && up.whole() && answer.StatusCode != http.StatusSwitchingProtocols
	return true, nil
}

// upload sends a body while the answer is awaited: a function may answer before it has read everything. The nil upload is over.
type upload struct {
	body io.ReadCloser
	done chan struct{}
	ok   bool // valid once done is closed
}

func begin(ctx context.Context, x Exchange, body Body) *upload {
	u := &upload{done: make(chan struct{})}
	if body.Open != nil {
		u.body = body.Open(ctx)
	} else {
		u.body = io.NopCloser(bytes.NewReader(body.Bytes))
	}
	go func() {
		defer close(u.done)
		defer u.body.Close()
		readErr, writeErr := x.SendBody(u.body, body.Size)
		if readErr != nil {
			_ = x.Close() // the function has to see that its request broke off
		}
		u.ok = readErr == nil && writeErr == nil
	}()
	return u
}

// whole says whether the body has gone out.
func (u *upload) whole() bool {
	if u == nil {
		return true
	}
	select {
	case <-u.done:
		return u.ok
	default:
		return false
	}
}

// stop ends the upload over an exchange that is closed.
func (u *upload) stop() {
	if u != nil {
		_ = u.body.Close()
		<-u.done
	}
}

// ending is a body that notes whether it was read to its end.
type ending struct {
	io.Reader
	ended bool
}

func (e *ending) Read(p []byte) (int, error) {
	n, err := e.Reader.Read(p)
	e.ended = e.ended || err == io.EOF //nolint:errorlint // a Reader gives EOF itself
	return n, err                      //nolint:wrapcheck // it is the body's
}

// Close implements io.Closer: a body that is not read to its end costs its connection.
func (e *ending) Close() error { return nil }
