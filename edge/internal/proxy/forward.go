// Package proxy sends a request on to a replica, by a carrier of package upstream, and streams the answer back.
//
// A request goes to one replica once. It is tried on another, or again, when not a byte of it was written: the dial failed, or an idle
// connection turned out to be closed. Only requests that may be repeated are sent again after that: see exchange.repeats.
package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	head "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

var errNoHeaders = errors.New("no answer headers in time")

// Forwarder forwards requests. Safe for concurrent use.
type Forwarder struct {
	// CallerIdle is how long a caller may send nothing of its body before the answer has begun, or
	// take nothing of the answer. Then the caller is disconnected, because the call holds a replica
	// meanwhile. The same applies to a body slower than 512 bytes a second.
	// SlimFaas/CallerIdleTimeout takes precedence. Set the field before the first call.
	CallerIdle time.Duration

	by      upstream.Carrier
	buffers buffers
	log     *slog.Logger
}

// New returns a forwarder that calls replicas through the carrier. Calls answered in the function's
// place are logged to log.
func New(by upstream.Carrier, log *slog.Logger) *Forwarder {
	return &Forwarder{CallerIdle: time.Minute, by: by, log: log}
}

// Call is one request to forward.
type Call struct {
	// Path is the raw path behind the function's name, and Query the raw query; Mark keeps the
	// question mark of an empty query.
	Path, Query string
	Mark        bool
	// Prefix is the path under which the caller reached the function: see head.Request.
	Prefix string
	// Began is when the call began.
	Began time.Time
	// First is the lease of the replica to use. Serve ends the lease.
	First *replica.Lease
	// Sent, if not nil, is the exchange with this replica, which has the whole request already: see Steps.
	Sent upstream.Exchange
	// Next returns an untried replica, if any may be called at once.
	Next func(tried func(*replica.Replica) bool) (*replica.Lease, bool)
	// Wait blocks until a replica may be called, unless waiting is pointless. The call has no lease
	// meanwhile.
	Wait func() (*replica.Lease, bool)
	// Patience bounds the wait for a replica that takes the connection, from Began.
	Patience time.Duration
	// HeaderTimeout bounds the wait for the answer's headers, counted from the last byte of the request's body.
	HeaderTimeout time.Duration
	// StreamIdle is the idle time after which a stream stops keeping the function awake. 0: never.
	StreamIdle time.Duration
	// Answered, if not nil, is called with the answering replica and the answer's head before the
	// head goes to the caller.
	Answered func(*replica.Replica, http.Header)
	// Internal callers are told what is known of replicas that refuse connections.
	Internal bool
	// KeepForwarded keeps the X-Forwarded-* headers of the peer, a trusted proxy.
	KeepForwarded bool
	// BrokeOff, if not nil, is set when the function, and not the caller, cuts an answer that has
	// begun.
	BrokeOff *bool
}

// exchange is a Call under way.
type exchange struct {
	Call
	request    head.Request
	place      head.Place
	out        http.Header // of the answer to the caller
	lease      *replica.Lease
	want       upstream.Connection // Any: the request may be resent; Fresh: the request was resent
	rest       *rest               // detects an idle stream; nil: the stream always counts as load
	refused    []string            // names and instances of replicas that refused the connection
	late       bool                // the call has waited for a replica that takes connections
	missed     int                 // connections that the replica has not taken in time
	idle       time.Duration       // the caller may pause for so long; function.Never: for ever
	inbound    *http.Request
	trailer    http.Header                // the caller's trailers to pass on: see announced
	watch      serve.Watch                // detects the caller's leaving, where possible
	guard      guardedWriter              // to an HTTP/1 caller
	inline     []byte                     // the caller's body if already complete; sent with the request's head
	body       io.ReadCloser              // the caller's; nil: there is none to be read
	control    *http.ResponseController   // nil without a body
	cancel     context.CancelCauseFunc    // nil in a plain exchange without a body
	timer      *time.Timer                // nil when cancel is nil
	decided    atomic.Bool                // headers came, or the time was up: whichever was first
	read       atomic.Int64               // bytes taken from the caller's body
	readAt     atomic.Int64               // time of the last read, in unix nanoseconds
	pauses     atomic.Bool                // a read is waiting for more of the caller's body
	finished   atomic.Bool                // the body must not be read any more
	leavesRest bool                       // the rest of the body is left to the server
	whole      atomic.Bool                // the body was read to its end
	pace       *pace                      // of the body; nil: there is none
	reader     atomic.Pointer[callerBody] // the body's current or last reader; nil: none yet
	tooSlow    atomic.Bool                // the body was cut off for being too slow
	// unreadable: the caller's body broke off, or is framed wrongly.
	unreadable atomic.Bool
}

const never = time.Duration(1<<63 - 1)

// Serve forwards and answers. After headers went out, a broken answer aborts the caller's connection (it panics with
// http.ErrAbortHandler, as net/http wants).
func (f *Forwarder) Serve(w http.ResponseWriter, r *http.Request, c Call) {
	x := &exchange{Call: c, lease: c.First, inbound: r, out: w.Header()}
	x.describe(r)
	x.idle = f.Idle(x.lease.Function)
	if c.StreamIdle > 0 {
		x.rest = &rest{after: c.StreamIdle}
		w = &movingWriter{w, x.rest}
	}
	defer func() {
		x.rest.end()
		x.lease.End()
	}()
	x.inline = http1.BodyOf(r)
	if x.inline == nil && r.ContentLength != 0 {
		x.body, x.control = r.Body, http.NewResponseController(w)
		x.pace = &pace{control: x.control, idle: x.idle}
		r.Body = io.NopCloser(x.body) // closed below: see finishBody
		if r.ProtoMajor == 1 {
			// Without full duplex, net/http discards the rest of the body when the answer begins,
			// and the function gets only a part.
			_ = x.control.EnableFullDuplex() // fails only for a wrapped writer
		}
		defer x.finishBody()
	}
	switch {
	case r.ProtoMajor == 1:
		x.guard = guardedWriter{ResponseWriter: w, stalled: x.idle, exchange: x}
		defer x.guard.clear()
		w = &x.guard
	case x.idle > 0:
		guard := &streamWriter{ResponseWriter: w, control: http.NewResponseController(w), stalled: x.idle}
		defer guard.end()
		w = guard
	}
	x.want = upstream.WantedBy(r.Method, x.body != nil || x.inline != nil)
	if isGRPC(r) {
		f.grpc(w, r, x)
	} else {
		f.plain(w, r, x)
	}
}

// Idle is how long a caller of the function may pause; function.Never: for ever.
func (f *Forwarder) Idle(called *replica.Function) time.Duration {
	return cmp.Or(called.Spec().CallerIdleTimeout, f.CallerIdle)
}

// errBrokeOff marks an error in reading the body of an answer.
var errBrokeOff = errors.New("the answer broke off")

// abort cuts the caller's connection after an error of relay. A replica that is being stopped may
// cut its streams.
func (x *exchange) abort(err error) {
	if x.BrokeOff != nil && errors.Is(err, errBrokeOff) {
		left := x.inbound.Context().Err() != nil || x.watch.Gone() || x.unreadable.Load()
		*x.BrokeOff = !left && x.lease.Usable()
	}
	panic(http.ErrAbortHandler)
}

// describe collects what package head needs to know about the request and the function.
func (x *exchange) describe(r *http.Request) {
	function := x.lease.Function
	spec := function.Spec()
	x.Path, x.Prefix = head.Seen(spec, function.Name(), x.Prefix, x.Path)
	peer, _, _ := net.SplitHostPort(r.RemoteAddr) // empty if there is no peer address
	x.request = head.Request{
		Header: r.Header, Host: r.Host, Peer: peer, Secure: r.TLS != nil, Proxied: x.KeepForwarded, Prefix: x.Prefix,
	}
	x.trailer = x.announced()
	x.place = head.Place{Host: r.Host, Before: x.request.PrefixBefore(), FixPaths: spec.FixPaths}
	if x.Prefix != head.Root {
		x.place.Prefix, x.place.Shared = x.Prefix, true
	}
}

// host returns the Host that the function sees.
func (x *exchange) host() string {
	return head.Host(x.lease.Function.Spec(), x.request.Host, x.lease.Address)
}

// await starts a timer that calls cancel unless the answer's headers come within HeaderTimeout.
// Call end to stop the timer.
func (x *exchange) await(cancel context.CancelCauseFunc) (end func()) {
	x.cancel = cancel
	x.timer = time.AfterFunc(never, x.timeUp)
	x.timer.Reset(x.HeaderTimeout) // not before x.timer is set: timeUp may reset the timer
	return func() {
		x.decided.Store(true)
		x.timer.Stop()
	}
}

// timeUp cancels an exchange whose function has not answered within HeaderTimeout of receiving the
// whole request.
func (x *exchange) timeUp() {
	if x.pauses.Load() && !x.decided.Load() {
		x.timer.Reset(x.HeaderTimeout)
		return
	}
	if last := x.readAt.Load(); last != 0 {
		if left := x.HeaderTimeout - time.Since(time.Unix(0, last)); left > 0 && !x.decided.Load() {
			x.timer.Reset(left)
			return
		}
	}
	if x.decided.CompareAndSwap(false, true) {
		x.cancel(errNoHeaders)
	}
}

// answered is called with the answer's headers, 101 included.
func (x *exchange) answered(header http.Header) error {
	if x.timer != nil && !x.decided.CompareAndSwap(false, true) {
		return errNoHeaders // the time was up just now
	}
	if x.timer != nil {
		x.timer.Stop()
	}
	x.pace.end()
	x.lease.Answered()
	x.lease.Stream()
	x.rest.begin(x.lease)
	for name := range header {
		if head.Ours(name) || name == "Alt-Svc" {
			delete(header, name)
		}
	}
	x.place.Replica = x.lease.Address
	x.place.Correct(header)
	head.ChooseCORS(header, x.out)
	if x.Answered != nil {
		x.Answered(x.lease.Replica, header)
	}
	return nil
}
