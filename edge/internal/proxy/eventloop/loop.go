package eventloop

import (
	"context"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	proxy "github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/shared/serve"
)

const (
	// lookEvery is how often a loop looks for exchanges that are overdue, while there are exchanges.
	lookEvery = 20 * time.Millisecond
	// forever is a wait without a bound.
	forever time.Duration = -1
)

// caller is the connection of a caller.
type caller struct {
	*serve.Parked
	ctx  context.Context // has ended, so that no rule waits
	x    *exchange       // nil: the connection is idle
	last last
	at   int // in loop.open, with x
	// unread: something may have come since the last read. The poller tells of each arrival only once.
	unread bool
	ending bool  // the poller has told of the connection's end
	active bool  // a call has ended since the loop last gave connections away
	moves  *loop // gets the connection after the next call; nil: the connection stays
}

func newCaller(p *serve.Parked) *caller {
	ctx, cancel := context.WithCancel(p.Context)
	cancel()
	return &caller{Parked: p, ctx: ctx}
}

// loop is one thread with its connections.
type loop struct {
	*Loops
	poller *poller
	come   []*caller // given to the loop, and not seen yet; guarded by Loops.mu
	busy   busy
	made   atomic.Uint64

	// callers are by descriptor: that of the caller, and during an exchange that of the replica, too.
	callers []*caller
	open    []*caller // those with an exchange
	now     time.Time // when the last events came
	in      []byte    // for each read
	out     []byte    // for each write
}

func newLoop(s *Loops, p *poller) *loop {
	return &loop{Loops: s, poller: p, in: make([]byte, proxy.StepsAnswer)}
}

func (l *loop) run() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer l.poller.close()
	idle := time.Now()
	looked := idle
	l.busy.since = idle
	spare := int32(runtime.GOMAXPROCS(0)) - 1 // a processor stays free for the rest of the program
	for {
		within := forever
		if len(l.open) > 0 {
			within = lookEvery
		}
		events, woken := l.poller.wait(within, l.busy.hurried() && l.started.Load() <= spare)
		l.now = time.Now()
		for i := range events {
			l.hear(events[i].fd(), events[i].ends())
		}
		if woken && !l.welcome() {
			l.dismiss()
			return
		}
		if l.now.Sub(looked) >= lookEvery {
			looked = l.now
			l.look()
		}
		waited := l.now.Sub(idle)
		idle = time.Now()
		if l.busy.note(waited, idle.Sub(l.now), idle) {
			spare = int32(runtime.GOMAXPROCS(0)) - 1
			l.share(idle)
		}
	}
}

// hear handles an event of a socket. An event may be of an earlier socket with the same number, so each step reads
// what there really is.
func (l *loop) hear(fd int, ends bool) {
	if fd >= len(l.callers) || l.callers[fd] == nil {
		return // an idle connection to a replica, which the pool checks before the next use
	}
	c := l.callers[fd]
	defer l.rescue(c)
	if fd != c.FD {
		l.readAnswer(c, ends)
		return
	}
	c.unread, c.ending = true, c.ending || ends
	switch {
	case c.x == nil || c.x.replica == nil:
		l.readRequest(c)
	case ends:
		c.x.due = l.now // the ordinary way knows what to do about a caller who leaves
	}
}

// rescue lets a panic cost one connection, as the HTTP server does.
func (l *loop) rescue(c *caller) {
	failure := recover()
	if failure == nil {
		return
	}
	l.Log.Error("a call in the event loop has panicked", "panic", failure, "stack", string(debug.Stack()))
	if x := c.x; x != nil {
		if x.call.First != nil {
			x.call.First.End()
		}
		if x.replica != nil {
			l.callers[x.replica.FD] = nil
			x.replica.Close()
		}
	}
	if l.callers[c.FD] == c {
		l.close(c)
	}
}

// welcome the connections that were given to the loop. False: the loop is to end.
func (l *loop) welcome() bool {
	come, closed := l.news(l)
	for _, c := range come {
		if l.poller.Watch(c.FD) != nil {
			c.Return(nil)
			continue
		}
		l.enter(c.FD, c) // the poller tells at once of what has come already
	}
	return !closed
}

// enter says whose a descriptor is.
func (l *loop) enter(fd int, c *caller) {
	if fd >= len(l.callers) {
		l.callers = append(l.callers, make([]*caller, fd+1-len(l.callers))...)
	}
	l.callers[fd] = c
}

// dismiss gives all connections back.
func (l *loop) dismiss() {
	for fd, c := range l.callers {
		if c != nil && c.FD == fd {
			l.giveBack(c)
		}
	}
}

// look gives overdue exchanges back.
func (l *loop) look() {
	for i := range slices.Backward(l.open) { // giveBack moves the last one to this place
		if c := l.open[i]; !l.now.Before(c.x.due) {
			l.giveBack(c)
		}
	}
}

// share lets half of the active connections of a busy loop move to another loop.
func (l *loop) share(now time.Time) {
	if l.busy.share(now) <= l.BusyAbove {
		return
	}
	var active []*caller
	for fd, c := range l.callers {
		if c != nil && c.FD == fd && c.active {
			c.active, active = false, append(active, c)
		}
	}
	if len(active) < 2 {
		return
	}
	to := l.relief(l, now)
	for i := 1; i < len(active); i += 2 {
		active[i].moves = to
	}
}

// leave takes a connection that stays open out of the loop.
func (l *loop) leave(c *caller) {
	l.callers[c.FD] = nil
	l.poller.Forget(c.FD)
}

// close ends a connection without a call under way.
func (l *loop) close(c *caller) {
	l.detach(c)
	l.callers[c.FD] = nil
	c.Close()
}
