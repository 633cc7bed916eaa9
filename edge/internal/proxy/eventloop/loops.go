// Package eventloop makes warm sync calls on an event loop, without a goroutine for each connection.
//
// A connection comes here after a call that the loop could have made (serve.MayPark). The loop only reads and writes.
// Every rule is the code of the ordinary way: httpapi.API.Admit, call.Handler.AtOnce and forward.Steps. Whatever is
// unusual or needs a wait goes back to a goroutine, also in the middle of a call. The reasons are in ADR 46.
package eventloop

import (
	"cmp"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/call"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/rest"
	"github.com/slimfaas/slimfaas/shared/serve"
)

// Options are the parts of the ordinary way.
type Options struct {
	API   *httpapi.API
	Calls *call.Handler
	Pool  *upstream.Pool // the carrier of Calls
	Log   *slog.Logger
	// BusyAbove is the share of its time above which a loop gives connections away; 0: 0.6.
	BusyAbove float64
}

// Loops are the event loops of one listener, and implement serve.Parking. The first loop starts with the first
// connection, and another loop starts when all are busy. Safe for concurrent use.
type Loops struct {
	Options
	running sync.WaitGroup
	started atomic.Int32

	mu     sync.Mutex // guards the fields below
	all    []*loop
	closed bool // no connection is taken any more
}

// New returns the loops, or nil on a system without them.
func New(o Options) *Loops {
	if !supported {
		return nil
	}
	o.BusyAbove = cmp.Or(o.BusyAbove, 0.6)
	return &Loops{Options: o}
}

// Park implements serve.Parking.
func (s *Loops) Park(p *serve.Parked) { s.give(newCaller(p), nil) }

// give an idle connection to a loop; nil: to the first loop that is not busy.
func (s *Loops) give(c *caller, to *loop) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if to == nil {
		to = s.first(time.Now())
	}
	if s.closed || to == nil {
		c.Return(nil)
		return
	}
	to.come = append(to.come, c)
	if len(to.come) == 1 {
		to.poller.wake()
	}
}

// first is the first loop that is not busy, or else the last loop; nil: no loop can run. Holds mu.
func (s *Loops) first(now time.Time) *loop {
	if len(s.all) == 0 {
		return s.start()
	}
	for _, l := range s.all {
		if l.busy.share(now) <= s.BusyAbove {
			return l
		}
	}
	return s.all[len(s.all)-1]
}

// relief is a loop with room for half of the work of a busy loop; nil: there is none.
func (s *Loops) relief(busy *loop, now time.Time) *loop {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.all {
		if l != busy && l.busy.share(now) < s.BusyAbove/2 {
			return l
		}
	}
	if len(s.all) >= mostLoops(runtime.GOMAXPROCS(0)) {
		return nil
	}
	return s.start()
}

// mostLoops leaves a quarter of the processors to the rest of the program, where there are more than two.
func mostLoops(processors int) int { return max(min(processors, 2), processors*3/4) }

// start another loop; nil: that is not possible. Holds mu.
func (s *Loops) start() *loop {
	if s.closed {
		return nil
	}
	p, err := newPoller()
	if err != nil {
		s.Log.Warn("an event loop could not be started, so its calls take the ordinary way", "err", err)
		s.closed = len(s.all) == 0
		return nil
	}
	l := newLoop(s, p)
	s.all = append(s.all, l)
	if started := s.started.Add(1); started > 1 {
		rest.Need(int(started) + 1) // each busy loop keeps a processor: see poller.wait
	}
	s.running.Go(l.run)
	return l
}

// news takes the connections that were given to a loop. closed: the loop is to end.
func (s *Loops) news(l *loop) (come []*caller, closed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	come, l.come = l.come, nil
	return come, s.closed
}

// Recall implements serve.Parking: the loops end.
func (s *Loops) Recall() {
	s.mu.Lock()
	s.closed = true
	for _, l := range s.all {
		l.poller.wake()
	}
	s.mu.Unlock()
	s.running.Wait()
}

// Started is how many loops have been started.
func (s *Loops) Started() int { return int(s.started.Load()) }

// Made is how many calls the loops have made from beginning to end. The nil Loops have made none.
func (s *Loops) Made() (calls uint64) {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.all {
		calls += l.made.Load()
	}
	return calls
}
