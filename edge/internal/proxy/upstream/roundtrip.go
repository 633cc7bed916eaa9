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
	// maxInlineBody is the largest body, in bytes, that is written together with the request header.
	maxInlineBody = 16 << 10
	// maxStaleConns limits how many pooled connections in a row may turn out to be closed by the function.
	maxStaleConns = 64
)

// Body is a request body of known size. The zero value is an empty body.
type Body struct {
	Size int64
	// Bytes holds the body if it is in memory.
	Bytes []byte
	// Open returns a new reader for a body that is not in memory. Closing the reader must interrupt a pending
	// Read.
	Open func(ctx context.Context) io.ReadCloser
}

// Peer is the one replica that a request must go to.
type Peer struct {
	Address string
	// Status, if not nil, reports whether the replica may still be called.
	Status interface{ Usable() bool }
	// OnConnect, if not nil, is called when the replica has accepted the connection.
	OnConnect func()
}

// RoundTrip sends a request to one replica and passes the response to read, which may consume as much of the
// body as it needs. h must not include the body. A request that can be retried is sent a second time if its
// connection closes before any response byte.
//
// A replica whose dials time out is considered busy and is redialed until ctx ends or to.Status reports it
// unusable. Without a Status, the limit is RedialTimeout. A *DialError means that no connection was made.
func RoundTrip(
	ctx context.Context, transport Transport, to Peer, h RequestHeader, body Body, read func(*http.Response),
) error {
	h.Length = body.Size
	if body.Open == nil && body.Size <= maxInlineBody {
		h.Body = body.Bytes
	}
	reuse := ReusePolicyFor(h.Method, body.Size > 0)
	for attempt := 0; ; attempt++ {
		x, err := openWithRedial(ctx, transport, to, reuse)
		if err != nil {
			return err
		}
		if to.OnConnect != nil {
			to.OnConnect()
		}
		sent, err := runExchange(ctx, x, h, body, read)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("calling the replica: %w", ctx.Err()) // not the resulting connection error
		case sent && reuse == ReuseAny && ClosedBeforeResponse(x, err):
			reuse = ReuseNever
		case sent || attempt == maxStaleConns:
			return err
		} // otherwise the pooled connection was stale and nothing was sent, so a retry is safe
	}
}

// openWithRedial opens an exchange, redialing while the replica is busy.
func openWithRedial(ctx context.Context, transport Transport, to Peer, reuse ReusePolicy) (Exchange, error) {
	for start := time.Now(); ; {
		x, err := transport.Open(ctx, to.Address, reuse)
		var dialErr *DialError
		if err == nil || !errors.As(err, &dialErr) || !dialErr.Timeout() || ctx.Err() != nil || !to.shouldRedial(start) {
			return x, err
		}
	}
}

// shouldRedial reports whether a replica that has accepted no connection since start is worth another dial.
func (p Peer) shouldRedial(start time.Time) bool {
	if p.Status != nil {
		return p.Status.Usable()
	}
	return time.Since(start) <= RedialTimeout-DialTimeout
}

// runExchange sends the request on x, passes the response to read, and releases x.
func runExchange(
	ctx context.Context, x Exchange, h RequestHeader, body Body, read func(*http.Response),
) (sent bool, err error) {
	stopWatch := context.AfterFunc(ctx, func() { _ = x.Close() })
	var up *upload
	reusable := false
	var resp *http.Response
	defer func() {
		if stopWatch() && reusable {
			x.Done(resp)
			return
		}
		_ = x.Close()
		up.stop()
	}()
	_ = x.SetResponseDeadline(time.Time{}, time.Time{}) // Send reports a closed connection
	sent, err = x.Send(h)
	if err != nil {
		return sent, err
	}
	if h.Length > 0 && h.Body == nil {
		up = startUpload(ctx, x, body)
	}
	resp, err = x.ReadResponse(func(*http.Response) {})
	if err != nil {
		return true, err
	}
	tracked := &eofTracker{Reader: resp.Body, sawEOF: resp.Body == http.NoBody}
	if !tracked.sawEOF {
		resp.Body = tracked
	}
	read(resp)
	reusable = tracked.sawEOF && up.succeeded() && resp.StatusCode != http.StatusSwitchingProtocols
	return true, nil
}

// upload sends a body in the background, because a function may respond before it has read all of it. A nil
// upload counts as complete.
type upload struct {
	body io.ReadCloser
	done chan struct{}
	ok   bool // valid once done is closed
}

func startUpload(ctx context.Context, x Exchange, body Body) *upload {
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
			_ = x.Close() // let the function see that the request was truncated
		}
		u.ok = readErr == nil && writeErr == nil
	}()
	return u
}

// succeeded reports whether the whole body has been sent.
func (u *upload) succeeded() bool {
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

// stop ends the upload and waits for it. The exchange must already be closed.
func (u *upload) stop() {
	if u != nil {
		_ = u.body.Close()
		<-u.done
	}
}

// eofTracker is a response body that records whether it was read to its end.
type eofTracker struct {
	io.Reader
	sawEOF bool
}

func (e *eofTracker) Read(p []byte) (int, error) {
	n, err := e.Reader.Read(p)
	e.sawEOF = e.sawEOF || err == io.EOF //nolint:errorlint // Read returns io.EOF unwrapped
	return n, err
}

// Close does nothing. If the body was not read to its end, runExchange closes the connection.
func (e *eofTracker) Close() error { return nil }
