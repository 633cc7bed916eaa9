package proxy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// plain forwards a request that is not gRPC.
func (f *Forwarder) plain(w http.ResponseWriter, r *http.Request, x *exchange) {
	ctx := r.Context()
	if x.body != nil {
		with, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer x.await(cancel)()
		ctx = with
	}
	for f.once(ctx, w, r, x) {
	}
}

// once sends the request and passes the answer on. again is true if no answer came and the request
// may be resent to the replica now in x.
func (f *Forwarder) once(ctx context.Context, w http.ResponseWriter, r *http.Request, x *exchange) (again bool) {
	conn, keep, err := f.sent(ctx, r, x)
	if err != nil {
		f.refused(w, x, err)
		return false
	}
	// A connection must not be reused once closing has begun.
	whole := false
	var resp *http.Response
	defer func() {
		if keep() && whole {
			conn.Done(resp)
		} else {
			_ = conn.Close()
		}
	}()
	uploaded := func() bool { return true }
	if x.body != nil {
		uploaded = f.upload(r, x, conn)
		defer uploaded()
	}
	resp, err = conn.Answer(func(info *http.Response) { inform(w, r, info) }) //nolint:bodyclose // its Close would read what is left; the connection is closed instead
	if err != nil && x.want != upstream.Sure && upstream.Ended(conn, x.reason(ctx, err)) && x.repeats(ctx, err) {
		return true
	}
	if err == nil {
		err = x.answered(resp.Header)
	}
	if err != nil {
		f.refused(w, x, x.reason(ctx, err))
		return false
	}
	if http1.Whole(resp.Body) == nil && (resp.ContentLength < 0 || int64(conn.Buffered()) < resp.ContentLength) { // there is more to wait for
		_ = conn.AnswerUntil(time.Time{}, time.Time{}) // the next read reports a closed connection
	}
	if resp.StatusCode == http.StatusSwitchingProtocols {
		x.awaitReader(settleWithin)
		if !uploaded() {
			panic(http.ErrAbortHandler) // what is left of the body would be taken for the new protocol
		}
		tunnel(ctx, w, resp, conn, x.rest)
		return false
	}
	if err := f.relay(w, resp, conn.Buffered); err != nil {
		x.abort(err)
	}
	whole = uploaded()
	if x.suitsSteps(resp) {
		serve.MayPark(r)
	}
	return false
}

// repeats reports whether to resend a repeatable request whose connection ended without a byte (RFC
// 9110 section 9.2.2, ADR 21). The request is resent once on a new connection to the same replica, and
// then to other replicas if this replica is going away.
func (x *exchange) repeats(ctx context.Context, err error) bool {
	if x.want != upstream.Fresh && x.lease.Usable() {
		x.want = upstream.Fresh
		return true
	}
	return x.leaves(ctx) && x.another(err, false) == nil
}

// reopens is how many idle connections in a row may turn out to be closed by their function.
const reopens = 64

const (
	// toldWithin is how much later than the function an edge may learn that a replica is going
	// away. Both are notified at the same moment, by different paths.
	toldWithin = 150 * time.Millisecond
	lookEvery  = 5 * time.Millisecond
)

// leaves says whether the replica goes away, once the table has had time to say so.
func (x *exchange) leaves(ctx context.Context) bool {
	if !x.lease.Usable() {
		return true
	}
	late := time.NewTimer(toldWithin)
	defer late.Stop()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for !x.lease.Leaving() {
		select {
		case <-ctx.Done():
			return false
		case <-late.C:
			return x.lease.Leaving() // on a busy machine the last look may be old
		case <-look.C:
		}
	}
	return true
}

// sent writes the request's head and returns the connection. Until keep is called, the end of ctx
// closes the connection. keep reports whether the connection is still open.
func (f *Forwarder) sent(ctx context.Context, r *http.Request, x *exchange) (conn upstream.Exchange, keep func() bool, err error) {
	conn, x.Sent = x.Sent, nil
	if conn != nil {
		return conn, x.guarded(ctx, r, conn), nil
	}
	for again := 0; ; {
		if conn, err = f.connect(ctx, x); err != nil {
			return nil, nil, err
		}
		keep = x.guarded(ctx, r, conn)
		sent, err := conn.Send(x.head(x.fields))
		if err == nil {
			return conn, keep, nil
		}
		keep()
		_ = conn.Close()
		if cause := x.over(ctx); cause != nil {
			return nil, nil, cause
		}
		if sent || again == reopens {
			return nil, nil, err
		}
		again++ // the function had closed this idle connection, and perhaps others
	}
}

// guarded bounds the wait for the answer. Until keep is called, the end of ctx closes the connection.
func (x *exchange) guarded(ctx context.Context, r *http.Request, conn upstream.Exchange) (keep func() bool) {
	if x.body == nil && x.watch.Start(r, conn) {
		keep = x.watch.Stop
	} else {
		keep = context.AfterFunc(ctx, func() { _ = conn.Close() })
	}
	var deadline time.Time // with a body, a timer enforces the timeout: see await
	if x.body == nil {
		deadline = x.Began.Add(x.HeaderTimeout)
	}
	_ = conn.AnswerUntil(x.Began, deadline) // the next write or read reports a closed connection
	return keep
}

// head is the request as the call's replica gets it. fields is x.fields.
func (x *exchange) head(fields func(yield func(name, value string))) upstream.Head {
	return upstream.Head{
		Method: x.inbound.Method, Target: target(x), Host: x.host(), Fields: fields,
		Length: x.length(), Body: x.inline, Trailer: x.trailer, Upgrade: upgradeOf(x.inbound),
	}
}

// over says what has ended the exchange; nil: nothing has.
func (x *exchange) over(ctx context.Context) error {
	if x.watch.Gone() {
		return context.Canceled // as the context will say in a moment
	}
	return context.Cause(ctx)
}

// reason returns why an exchange failed: the cause of the cancellation, if any, rather than the
// resulting connection error.
func (x *exchange) reason(ctx context.Context, err error) error {
	if cause := x.over(ctx); cause != nil {
		return cause
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errNoHeaders
	}
	return err
}

// upload sends the caller's body while the answer is awaited and passed on, so both sides may
// stream at once. The returned function ends the upload and reports whether the whole body was
// sent.
func (f *Forwarder) upload(r *http.Request, x *exchange, conn upstream.Exchange) (ended func() bool) {
	whole := false // valid once body.done is closed
	body := x.reading(r.Body)
	go func() {
		defer func() { _ = body.Close() }()
		readErr, writeErr := conn.SendBody(body, x.length())
		if readErr != nil {
			x.cancel(readErr)
		}
		whole = readErr == nil && writeErr == nil
	}()
	return func() bool {
		select {
		case <-body.done:
		default: // the function has answered without the whole body, or is gone
			_ = conn.Close()
			x.finishBody()
			<-body.done
		}
		return whole
	}
}

// relay passes an answer on as the bytes arrive. Output is flushed whenever buffered reports no
// more bytes from the function.
func (f *Forwarder) relay(w http.ResponseWriter, resp *http.Response, buffered func() int) error {
	announced := len(resp.Trailer)
	if done, err := relayWhole(w, resp); done {
		return err
	}
	if err := f.relayBody(w, resp, buffered); err != nil {
		return err
	}
	if len(resp.Trailer) == 0 {
		return nil
	}
	if err := flush(w); err != nil { // or a short body would get a length, and no trailers
		return err
	}
	for name, values := range resp.Trailer {
		if len(values) == 0 {
			continue // announced but not sent; a trailer without a value would keep an HTTP/2 answer from ending
		}
		if len(resp.Trailer) != announced {
			name = http.TrailerPrefix + name
		}
		w.Header()[name] = values
	}
	return nil
}

// relayWhole passes on the head of an answer, and a body that has come whole. done is false if the body is still to be
// read.
func relayWhole(w http.ResponseWriter, resp *http.Response) (done bool, err error) {
	out, connection := w.Header(), resp.Header["Connection"]
	for name, values := range resp.Header {
		if header.Hop(name) || header.Listed(connection, name) {
			continue
		}
		if before := out[name]; len(before) > 0 {
			values = append(before[:len(before):len(before)], values...)
		}
		out[name] = values
	}
	if _, typed := out["Content-Type"]; !typed {
		out["Content-Type"] = nil // or net/http guesses a type
	}
	for name := range resp.Trailer {
		out.Add("Trailer", name)
	}
	if guarded, ok := w.(*guardedWriter); ok && resp.ContentLength >= 0 && resp.ContentLength <= unguarded {
		guarded.off = true
	}
	w.WriteHeader(resp.StatusCode)
	whole := http1.Whole(resp.Body)
	if whole == nil {
		return resp.Body == http.NoBody, nil
	}
	_, err = w.Write(whole)
	return true, err
}

func (f *Forwarder) relayBody(w http.ResponseWriter, resp *http.Response, buffered func() int) error {
	if buffered() == 0 {
		if err := flush(w); err != nil {
			return err
		}
	}
	pooled := f.buffers.take()
	defer f.buffers.give(pooled)
	buffer := *pooled
	for left := resp.ContentLength; ; {
		n, err := resp.Body.Read(buffer)
		if n > 0 {
			if left > 0 {
				left -= int64(n)
			}
			if _, err := w.Write(buffer[:n]); err != nil {
				return err
			}
			if err == nil && left != 0 && buffered() == 0 {
				if err := flush(w); err != nil {
					return err
				}
			}
		}
		if err == io.EOF { //nolint:errorlint // a Reader gives EOF itself
			return nil
		}
		if err != nil {
			return errors.Join(errBrokeOff, err)
		}
	}
}

func flush(w http.ResponseWriter) error {
	if guarded, ok := w.(*guardedWriter); ok {
		guarded.arm()
		return guarded.controller().Flush()
	}
	return http.NewResponseController(w).Flush()
}

// inform passes an informational (1xx) response on to the caller.
func inform(w http.ResponseWriter, r *http.Request, info *http.Response) {
	if info.StatusCode == http.StatusContinue || !r.ProtoAtLeast(1, 1) {
		return // not asked for, or the caller would take the 1xx for the answer (RFC 9110 §15.2)
	}
	out := w.Header()
	kept := out.Clone()
	for name, values := range info.Header {
		if !header.Hop(name) && !header.Ours(name) {
			out[name] = values
		}
	}
	w.WriteHeader(info.StatusCode)
	clear(out)
	for name, values := range kept {
		out[name] = values
	}
}

// target returns the target of the request line.
func target(x *exchange) string {
	if x.Query == "" && !x.Mark {
		return x.Path
	}
	return x.Path + "?" + x.Query
}

// length returns the body length to declare to the function.
func (x *exchange) length() int64 {
	if len(x.trailer) > 0 {
		return -1 // only a chunked body has trailers
	}
	return x.inbound.ContentLength
}

// fields yields the header fields the function gets.
func (x *exchange) fields(yield func(name, value string)) {
	x.request.Fields(yield)
	if header.Listed(x.request.Header["Te"], "trailers") {
		yield("Te", "trailers")
	}
}

// announced returns the trailers that the caller has declared and the function may receive. Their
// values come with the end of the body.
func (x *exchange) announced() http.Header {
	var kept http.Header
	for name := range x.inbound.Trailer {
		if x.request.Passes(name) {
			if kept == nil {
				kept = http.Header{}
			}
			kept[name] = nil
		}
	}
	return kept
}
