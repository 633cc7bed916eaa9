package eventloop

import (
	"bytes"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	proxy "github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/serve"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// restWithin is how long the loop waits for the rest of a request or an answer. Many programs write head and body one
// after the other.
const restWithin = 10 * time.Millisecond

// exchange is a request and its answer, from the first byte on. The memory is used again for later exchanges.
type exchange struct {
	came []byte    // of the request
	due  time.Time // when the exchange goes back to a goroutine

	r       *http.Request
	in      httpapi.Request
	call    proxy.Call     // First is nil until the request is admitted, and has a replica
	replica *upstream.Bare // nil: nothing was sent
	unsent  []byte         // what the replica's socket did not take of the request
	early   []byte         // what has come of the answer

	requests http1.Requests
	steps    *proxy.Steps
	head     int // bytes of came
}

var exchanges = sync.Pool{New: func() any { return &exchange{steps: proxy.NewSteps()} }}

// attach begins an exchange on an idle connection, in the memory of x; nil: in any.
func (l *loop) attach(c *caller, x *exchange) {
	if x == nil {
		x = exchanges.Get().(*exchange) // what the pool has
	}
	c.x, c.at = x, len(l.open)
	l.open = append(l.open, c)
	x.came, x.early, x.unsent, x.call.First = x.came[:0], x.early[:0], nil, nil
	x.due = l.now.Add(restWithin)
}

// detach takes the exchange from its connection; nil: there is none.
func (l *loop) detach(c *caller) *exchange {
	x := c.x
	if x == nil {
		return nil
	}
	last := len(l.open) - 1
	l.open[c.at] = l.open[last]
	l.open[c.at].at = c.at
	l.open[last], l.open, c.x = nil, l.open[:last], nil
	return x
}

// readRequest reads from a caller, and begins the call once the request is there whole.
func (l *loop) readRequest(c *caller) {
	room := serve.PlainBuffer
	if c.x != nil {
		room -= len(c.x.came)
	}
	n, errno := read(c.FD, l.in[:room])
	switch {
	case errno == syscall.EAGAIN:
		c.unread, c.ending = false, false
		return
	case n <= 0 && c.x != nil:
		l.giveBack(c) // a request that breaks off
		return
	case n <= 0, c.x == nil && !c.Begin():
		l.close(c)
		return
	}
	c.unread = n == room || c.ending
	came := l.in[:n]
	again := false
	if c.x == nil {
		again = c.last.x != nil && c.last.x.repeatedBy(came)
		l.attach(c, c.last.x)
		c.last.x = nil
	}
	x := c.x
	x.came = append(x.came, came...) // a repeated request has its new body where the old body was
	again = again && l.API.AdmitAgain(x.steps.Begin(), x.r, &x.in)
	if !again {
		r, size := x.requests.Read(c.ctx, x.came)
		if r == nil && size > len(x.came) && size <= serve.PlainBuffer && !c.unread {
			return // the body is still to come
		}
		x.r = nil
		if r != nil && size == len(x.came) {
			r.RemoteAddr, x.head = c.RemoteAddr, size-int(r.ContentLength)
			x.r = l.API.Admit(x.steps.Begin(), r, &x.in)
		}
	}
	if x.r == nil || !l.send(c, again) {
		l.giveBack(c)
	}
}

// send writes an admitted request to a replica. False: the loop cannot go on.
func (l *loop) send(c *caller, again bool) bool {
	x := c.x
	var ok bool
	if x.call, ok = l.Calls.AtOnce(x.r, &x.in); !ok {
		return false
	}
	var want upstream.Connection
	l.out, want = x.steps.Request(l.out[:0], x.r, &x.call, again)
	lease := x.call.First
	to := l.Pool.TakeBare(lease.Address, want, l.poller, x.in.Began)
	if to == nil {
		return false // dialling waits
	}
	n, _ := write(to.FD, l.out)
	if n <= 0 {
		to.Close() // the function has closed the connection just now, and has seen nothing
		return false
	}
	lease.Connected(false)
	x.replica, x.due = to, l.now.Add(proxy.StepsTime)
	l.enter(to.FD, c)
	if c.ending {
		x.due = l.now.Add(restWithin)
	}
	if n < len(l.out) {
		x.unsent = bytes.Clone(l.out[n:])
		return false
	}
	return true
}

// readAnswer reads from a replica, and answers the caller once the answer is there whole.
func (l *loop) readAnswer(c *caller, ends bool) {
	x := c.x
	room := proxy.StepsAnswer - len(x.early)
	n, errno := read(x.replica.FD, l.in[:room])
	if errno == syscall.EAGAIN {
		return
	}
	there := l.in[:max(n, 0)]
	if len(x.early) > 0 {
		x.early = append(x.early, there...)
		there = x.early
	}
	var answer proxy.Relayed
	l.out, answer = x.steps.Answer(l.out[:0], there, l.now)
	if answer.Status != 0 {
		l.answer(c, answer)
		return
	}
	if len(x.early) == 0 {
		x.early = append(x.early, there...)
		x.due = l.now.Add(restWithin)
	}
	if n <= 0 || ends || answer.Size <= len(there) || answer.Size > proxy.StepsAnswer {
		l.giveBack(c)
	}
}

// answer ends a call, and writes l.out to the caller.
func (l *loop) answer(c *caller, answer proxy.Relayed) {
	x := c.x
	l.callers[x.replica.FD] = nil
	l.Pool.PutBare(x.replica, l.now) // before the lease ends: a call that waits for the place takes this connection
	x.replica = nil
	x.call.First.End()
	l.API.End(x.r, &x.in, answer.Status, answer.Body)
	l.made.Add(1)
	method, called := x.r.Method, x.in.Function
	c.last.keep(l.detach(c))

	n, errno := write(c.FD, l.out)
	switch {
	case errno != 0 && errno != syscall.EAGAIN:
		l.close(c)
		return
	case n < len(l.out):
		l.leave(c)
		c.Finish(method, bytes.Clone(l.out[max(n, 0):]), l.Calls.Forwarder.Idle(called))
		return
	}
	c.End(method)
	c.active = true
	if to := c.moves; to != nil {
		c.moves = nil
		l.leave(c)
		l.give(c, to)
	} else if c.unread {
		l.readRequest(c)
	}
}

// giveBack gives a connection to a goroutine, which goes on where the loop stands.
func (l *loop) giveBack(c *caller) {
	l.leave(c)
	x := l.detach(c)
	switch {
	case x == nil:
		c.Return(nil)
	case x.call.First == nil:
		c.Return(bytes.Clone(x.came))
		exchanges.Put(x)
	default: // the request is not judged again: the function may have the request, whatever the rules say by now
		if x.replica != nil {
			l.callers[x.replica.FD] = nil
		}
		c.Continue(x.r, func(w http.ResponseWriter, r *http.Request) { l.resume(w, r, x) })
	}
}

// resume makes the rest of a call on the caller's goroutine.
func (s *Loops) resume(w http.ResponseWriter, r *http.Request, x *exchange) {
	if x.replica != nil {
		x.call.Sent = s.Pool.Resume(x.replica, x.unsent, x.early)
	}
	s.API.Continue(w, r, &x.in, func(w http.ResponseWriter, r *http.Request, in *httpapi.Request) {
		s.Calls.Continue(w, r, in, x.call)
	})
}
