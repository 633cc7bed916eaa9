// Package wake holds requests for functions that have no ready replica, and wakes those functions. The number of waiting
// requests is bounded, and the first to come is the first to go on. For each function one goroutine repeats the wake, probes
// the replicas that are starting, and gives leases as soon as a replica may be used.
//
// Waking needs no leader and no queue: any scaler that hears a wake raises the function. A lost wake is repeated until the
// table shows the function wanted.
package wake

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	firstPause = 50 * time.Millisecond // between wakes, doubling
	lastPause  = time.Second
	idlePause  = time.Second // looked again without a reason: the net under a lost kick
	// wakeFor is how long a wake without a request is repeated.
	wakeFor = 30 * time.Second
	// touchEvery is how often a wake of a function that is awake is published: it says "in use" to every scaler.
	touchEvery = time.Second
)

// Options of a Waker.
type Options struct {
	Name string // of this edge
	// Publish puts a wake on the bus.
	Publish func(*wire.Wake) error
	// Epoch is the table's current epoch.
	Epoch func() uint64
	// Waited is told of every request that got its replica after a wait. Nil: nobody is.
	Waited func(replica.Waited)
	// Dial connects probes; nil: as the system does.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// MaxPerFunction and MaxTotal bound the parked requests, and Rule says how many of them one caller may have.
	MaxPerFunction, MaxTotal int
	Rule                     quota.Rule
}

// Waker parks requests and wakes functions. Run it before the first Wait.
type Waker struct {
	Options
	patient, quick prober
	parked         *quota.Pool

	mu      sync.Mutex // guards the fields below
	waiters map[*replica.Function]*waiters
	ctx     context.Context // of Run; nil before and after: nothing is served
	serving sync.WaitGroup
}

// New returns a Waker; it does nothing before Run.
func New(o Options) *Waker {
	if o.Dial == nil {
		o.Dial = (&net.Dialer{}).DialContext
	}
	return &Waker{
		Options: o, patient: asks(o.Dial, probeTimeout), quick: asks(o.Dial, quickConnect), waiters: map[*replica.Function]*waiters{},
		parked: quota.NewPool("requests that wait for a replica", int64(o.MaxTotal), o.Rule),
	}
}

// Run serves until ctx ends, and returns when everything it started has.
func (w *Waker) Run(ctx context.Context) {
	w.mu.Lock()
	w.ctx = ctx
	early := slices.Collect(maps.Values(w.waiters))
	w.mu.Unlock()
	for _, l := range early { // somebody may have parked before
		l.start()
	}
	<-ctx.Done()
	w.mu.Lock()
	w.ctx = nil
	w.mu.Unlock()
	w.serving.Wait()
}

// serve starts the goroutine that serves the waiters of one function; false outside Run.
func (w *Waker) serve(l *waiters) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx == nil {
		return false
	}
	ctx := w.ctx
	w.serving.Go(func() { l.run(ctx) })
	return true
}

func (w *Waker) waitersOf(f *replica.Function) *waiters {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.waiters[f]
	if l == nil {
		l = &waiters{w: w, f: f, kick: notify.New()}
		w.waiters[f] = l
	}
	return l
}

// Look makes parked requests of the function look again: a record, a hint, a probe or the end of a paced call may have
// made room. Cheap when nobody waits.
func (w *Waker) Look(f *replica.Function) {
	w.mu.Lock()
	l := w.waiters[f]
	if l != nil && f.Record().GetDeleted() {
		delete(w.waiters, f)
	}
	w.mu.Unlock()
	if l != nil {
		l.kick.Send()
	}
}

// Acquire gives a lease on a usable replica, at once where there is one; else the request is parked and the function
// woken, for at most `patience`. caller is as whom the waiting is counted. Errors: quota.ErrShare,
// replica.ErrParkedFull, ErrNotInTime, ErrGone, ErrBroken, ErrCrashes, ErrPaused, or ctx's.
func (w *Waker) Acquire(ctx context.Context, f *replica.Function, caller quota.Caller, patience time.Duration) (*replica.Lease, replica.Waited, error) {
	return w.acquire(ctx, f, caller, patience, false)
}

// Insist is Acquire for a caller who has said how long to wait: it does so, too, while the function crashes at every
// start.
func (w *Waker) Insist(
	ctx context.Context, f *replica.Function, caller quota.Caller, patience time.Duration,
) (*replica.Lease, replica.Waited, error) {
	return w.acquire(ctx, f, caller, patience, true)
}

// AtOnce is Acquire for a caller who does not wait, and wakes nothing.
func AtOnce(f *replica.Function) (*replica.Lease, bool) {
	if f.Load().Parked() > 0 {
		return nil, false // those who wait go first
	}
	return f.Choose(load.Sync, nil)
}

func (w *Waker) acquire(
	ctx context.Context, f *replica.Function, caller quota.Caller, patience time.Duration, insists bool,
) (*replica.Lease, replica.Waited, error) {
	if lease, ok := AtOnce(f); ok {
		return lease, replica.Waited{}, nil
	}
	if f.Record().GetDeleted() {
		return nil, replica.Waited{}, replica.ErrGone
	}
	if f.PausedBy() != "" {
		return nil, replica.Waited{}, replica.ErrPaused
	}
	if len(f.Record().GetProblems()) > 0 && !slices.ContainsFunc(f.Replicas(), coming) {
		return nil, replica.Waited{}, replica.ErrBroken // no scaler starts it: waiting would only use up the patience
	}
	if !insists && f.Hopeless(time.Now()) {
		return nil, replica.Waited{}, replica.ErrCrashes
	}
	leave, err := w.Hold(caller)
	if err != nil {
		return nil, replica.Waited{}, err
	}
	defer leave()
	defer f.Load().Park()()
	f.Hungry() // after Park: what waits is what is asked for
	return w.wait(ctx, w.waitersOf(f), caller, patience, insists)
}

// Hold takes a place among the requests that wait, of all functions together, until leave is called. Errors: quota.ErrShare,
// replica.ErrParkedFull.
func (w *Waker) Hold(caller quota.Caller) (leave func(), err error) {
	switch err := w.parked.Take(caller, 1); {
	case errors.Is(err, quota.ErrShare):
		return nil, err //nolint:wrapcheck // callers know it
	case err != nil:
		return nil, replica.ErrParkedFull
	}
	return func() { w.parked.Give(caller, 1) }, nil
}

func (w *Waker) wait(
	ctx context.Context, l *waiters, caller quota.Caller, patience time.Duration, insists bool,
) (*replica.Lease, replica.Waited, error) {
	x, err := l.push(caller, insists)
	if err != nil {
		return nil, replica.Waited{}, err
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case got := <-x.lease:
		return w.unpack(got)
	case <-timer.C:
		err = replica.ErrNotInTime
	case <-ctx.Done():
		err = ctx.Err()
	}
	if l.leave(x) {
		l.kick.Send()
		return nil, replica.Waited{}, err
	}
	got := <-x.lease // given at the last moment
	if ctx.Err() != nil && got.lease != nil {
		got.lease.End()
		l.kick.Send()
		return nil, replica.Waited{}, err
	}
	return w.unpack(got)
}

func (w *Waker) unpack(g leased) (*replica.Lease, replica.Waited, error) {
	if g.err != nil {
		return nil, replica.Waited{}, g.err
	}
	if w.Waited != nil {
		w.Waited(g.waited)
	}
	return g.lease, g.waited, nil
}

// Estimate is how long the start of a replica that is under way will take yet, by what earlier ones of the function took. False:
// none was seen on this edge.
func (w *Waker) Estimate(f *replica.Function) (left time.Duration, known bool) {
	w.mu.Lock()
	l := w.waiters[f]
	w.mu.Unlock()
	if l == nil {
		return 0, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.starts.left(time.Now())
}

// Typical is what starts of the function take on this edge; 0: none was seen.
func (w *Waker) Typical(f *replica.Function) time.Duration {
	l := w.waitersOf(f)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.starts.typical
}

// Wake asks for the function without calling it, and returns at once: repeated until the table shows it wanted, at most 30 s;
// a wake under way takes further ones in. For a function that is awake it counts as use.
func (w *Waker) Wake(f *replica.Function) {
	if f.PausedBy() != "" {
		return
	}
	f.Load().Touch()
	l := w.waitersOf(f)
	now := time.Now()
	l.mu.Lock()
	l.until = now.Add(wakeFor)
	touch := l.raised() && now.Sub(l.touched) >= touchEvery
	if touch {
		l.touched = now
	}
	l.mu.Unlock()
	if touch {
		_ = w.Publish(&wire.Wake{Functions: []string{f.Name()}, Edge: w.Name}) // lost: the load report says it too
		return
	}
	l.start()
}
