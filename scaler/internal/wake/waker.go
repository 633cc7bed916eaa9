// Package wake raises functions from zero. It needs no leader: raising is monotone and idempotent, so every scaler may do it,
// with the orchestrator's own revision as precondition. The one to which the bus hands the wake does it at once; the others hear it
// too and do it where the orchestrator does not show it soon (ADR 25).
package wake

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// maxRaising is how many requests to the orchestrator may be under way. More would not wake many functions sooner,
	// and would slow everybody else down. With 64, an API server on two cores took 4 s for each of 500, and the Lease
	// was lost.
	maxRaising = 8
	// raised is how long the orchestrator's watch may take to show a raise. It is not asked again before.
	raised = time.Second
	// handedOver is how long the scaler that got the wake from the bus has, until the orchestrator shows the raise.
	handedOver = 30 * time.Millisecond
	// stopSeen is how long the orchestrator's watch may take to show that a user has stopped a function. A wake of that time may be of a
	// call that came after the stop.
	stopSeen = 250 * time.Millisecond
	// remembered is how long a wake is remembered.
	remembered = time.Minute

	firstPause = 50 * time.Millisecond
	maxPause   = time.Second
)

// Options of a Waker. All are required.
type Options struct {
	Orchestrator orchestrator.Orchestrator
	Workloads    *workload.Set
	Hint         func(function string, f *workload.Function, r *orchestrator.Replica) // publishes the address of one new replica
	// Leading says whether this scaler leads. Then its records tell the addresses anyway.
	Leading func() bool
	Log     *slog.Logger
}

// Waker raises functions. Heard, First and Raise never block.
type Waker struct {
	Options
	signal notify.Signal

	mu      sync.Mutex
	pending map[string]*attempt // functions that somebody wants awake
	heard   map[string]time.Time
	refused map[string]refusal // functions that the orchestrator refuses to raise
	asked   uint64             // requests made to the orchestrator
	watch   int                // the watch of the orchestrator that pass saw last, by workload.View.Connected
}

// attempt is one function that is being woken.
type attempt struct {
	until    time.Time // nobody wants it any more after this
	hold     time.Time // another scaler has until then; zero: nobody has asked since the function was last up
	mine     bool      // the bus handed it to this scaler
	inFlight bool
	up       bool                  // the function has been up since the wake, and since the last request
	done     time.Time             // when the last request succeeded; zero: none did
	from     orchestrator.Revision // what the watch showed at that moment
	next     time.Time             // no request before this
	pause    time.Duration
	revision orchestrator.Revision // newer than what the watch has shown; empty: none
}

// refusal is the orchestrator's last word on a function that it does not raise.
type refusal struct {
	err error
	at  time.Time
}

// overruled says that the user has stopped the function after the wake: then the wake no longer counts.
func (a *attempt) overruled(f *workload.Function, now time.Time) bool {
	return a.up && !a.inFlight && f.Wanted == 0 && f.StoppedByUser && now.Sub(a.until.Add(-decide.WakeHolds)) > stopSeen
}

// fulfilled reports whether the function has been up since it was last wanted, so that a later stop must not be undone.
// A wake from the bus counts for WakeHolds anyway, because its caller may have arrived during the stop.
func (a *attempt) fulfilled(heard, now time.Time) bool {
	return a.up && !a.inFlight && !now.Before(heard.Add(decide.WakeHolds))
}

// before orders attempts when there are too many. First come those that the bus handed to this scaler, the longest wait
// first. Then come those that others have, beginning with the ones that the others will reach last.
func (a *attempt) before(b *attempt) int {
	switch {
	case a.mine != b.mine && a.mine:
		return -1
	case a.mine != b.mine:
		return 1
	case a.mine:
		return a.hold.Compare(b.hold)
	default:
		return b.hold.Compare(a.hold)
	}
}

// New makes a waker; Run does the work.
func New(options Options) *Waker {
	return &Waker{
		Options: options, signal: notify.New(),
		pending: map[string]*attempt{}, heard: map[string]time.Time{}, refused: map[string]refusal{},
	}
}

// Heard takes the functions of a wake that every scaler hears. It ignores unknown ones.
func (w *Waker) Heard(functions []string) { w.heardThat(functions, handedOver) }

// First takes the functions of a wake that the bus handed to this scaler.
func (w *Waker) First(functions []string) { w.heardThat(functions, 0) }

func (w *Waker) heardThat(functions []string, hold time.Duration) {
	now := time.Now()
	view := w.Workloads.View()
	w.mu.Lock()
	for _, name := range functions {
		if f := view.Functions[name]; f != nil && len(f.Problems) == 0 && !view.Paused(f) {
			w.heard[f.Name] = now
			w.want(f.Name, now, hold)
		}
	}
	w.mu.Unlock()
	w.signal.Send()
}

// Raise wakes a function because the leader decided so. If a wake was heard for it, another scaler may be about to
// raise it.
func (w *Waker) Raise(function string) {
	w.mu.Lock()
	now := time.Now()
	if one := w.pending[function]; one == nil || one.hold.IsZero() {
		w.want(function, now, 0)
	} else {
		one.until = now.Add(decide.WakeHolds)
	}
	w.pending[function].up = false
	w.mu.Unlock()
	w.signal.Send()
}

// want notes that a function is wanted, and that another scaler has hold to raise it. The caller holds mu.
func (w *Waker) want(function string, now time.Time, hold time.Duration) {
	one := w.pending[function]
	if one == nil {
		one = &attempt{}
		w.pending[function] = one
	}
	if act := now.Add(hold); one.hold.IsZero() || act.Before(one.hold) {
		one.mine = hold == 0 && (one.hold.IsZero() || now.Before(one.hold)) // a repetition changes nothing
		one.hold = act
	}
	one.until = now.Add(decide.WakeHolds)
}

// Woken lists when wakes were last heard, by function, without those that a user's stop has ended.
func (w *Waker) Woken() map[string]time.Time {
	now, view := time.Now(), w.Workloads.View()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forget(view, now)
	return maps.Clone(w.heard)
}

// Refusals says why the orchestrator refuses to raise functions, by function, for a minute after the last try.
func (w *Waker) Refusals() map[string]error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.refused) == 0 {
		return nil
	}
	all := make(map[string]error, len(w.refused))
	for name, r := range w.refused {
		all[name] = r.err
	}
	return all
}

// forget drops wakes that a user's stop or a pause has ended. The caller holds mu.
func (w *Waker) forget(view *workload.View, now time.Time) {
	for name, one := range w.pending {
		if f := view.Functions[name]; f != nil && (one.overruled(f, now) || view.Paused(f) && !one.inFlight) {
			delete(w.pending, name)
			delete(w.heard, name)
		}
	}
}

// Asked counts the requests made to the orchestrator.
func (w *Waker) Asked() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.asked
}

// Run raises what is wanted until ctx ends, and waits for the requests under way.
func (w *Waker) Run(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	w.Workloads.Notify(changed)
	defer w.Workloads.Forget(changed)
	var wait sync.WaitGroup
	defer wait.Wait()
	slots := make(chan struct{}, maxRaising)
	hints := newHints(w)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		now := time.Now()
		next := w.pass(ctx, now, &wait, slots, hints)
		next = min(next, hints.pass(now, w.Workloads.View()))
		timer.Reset(next)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.signal:
		case <-changed:
		case <-timer.C:
		}
	}
}

// pass starts what can start now, and returns when to look again at the latest.
func (w *Waker) pass(ctx context.Context, now time.Time, wait *sync.WaitGroup, slots chan struct{}, hints *hints) time.Duration {
	view := w.Workloads.View()
	w.mu.Lock()
	defer w.mu.Unlock()
	next := time.Hour
	if view.Connected != w.watch { // the orchestrator was away and is back: what failed meanwhile need not wait
		w.watch = view.Connected
		for _, one := range w.pending {
			one.next, one.pause = time.Time{}, 0
		}
	}
	w.forget(view, now)
	maps.DeleteFunc(w.heard, func(_ string, at time.Time) bool { return now.Sub(at) > remembered })
	maps.DeleteFunc(w.refused, func(_ string, r refusal) bool { return now.Sub(r.at) > remembered })
	order := map[string]bool{}
	for name, one := range w.pending {
		if now.After(one.until) && !one.inFlight {
			delete(w.pending, name)
			continue
		}
		next = min(next, one.until.Sub(now)+time.Millisecond)
		f := view.Functions[name]
		if f == nil {
			continue
		}
		if f.Wanted > 0 {
			one.hold, one.up = time.Time{}, true
			hints.wanted(name, now)
			continue
		}
		if one.fulfilled(w.heard[name], now) {
			delete(w.pending, name)
			continue
		}
		if now.Before(one.hold) {
			next = min(next, one.hold.Sub(now))
			continue
		}
		if one.inFlight || len(slots) == cap(slots) { // pass runs again when it, or another one, ends
			continue
		}
		for _, raise := range startOrder(now, view, name) {
			order[raise] = true
		}
	}
	for name := range order {
		if w.pending[name] == nil {
			w.pending[name] = &attempt{until: now.Add(decide.WakeHolds)}
		}
	}
	for _, name := range slices.SortedFunc(maps.Keys(order), func(a, b string) int { return w.pending[a].before(w.pending[b]) }) {
		one := w.pending[name]
		ready := one.next
		if !one.done.IsZero() && one.from == view.Functions[name].Revision {
			ready = one.done.Add(raised)
		}
		if one.inFlight || now.Before(ready) {
			next = min(next, max(ready.Sub(now), time.Millisecond))
			continue
		}
		select {
		case slots <- struct{}{}:
		default:
			return next // pass runs again when one ends
		}
		one.inFlight, one.up = true, false
		w.asked++
		f := view.Functions[name]
		revision := f.Revision
		if one.revision != "" {
			revision = one.revision
		}
		wait.Go(func() {
			w.raise(ctx, f, revision)
			<-slots
			w.signal.Send()
		})
	}
	return next
}

// raise asks the orchestrator once.
func (w *Waker) raise(ctx context.Context, f *workload.Function, revision orchestrator.Revision) {
	began := time.Now()
	scaled, err := w.Orchestrator.Wake(ctx, f.Name, revision, decide.StartCount(f.Spec))
	var conflict *orchestrator.Conflict
	if errors.As(err, &conflict) {
		scaled = conflict.Current
		if scaled.Wanted > 0 {
			err = nil // another scaler was faster
		}
	}
	now := time.Now()
	w.mu.Lock()
	one := w.pending[f.Name]
	if one == nil {
		one = &attempt{}
		w.pending[f.Name] = one
	}
	one.inFlight = false
	if err == nil {
		one.done, one.from, one.pause, one.revision = now, f.Revision, 0, ""
		delete(w.refused, f.Name)
	} else {
		one.revision = scaled.Revision
		if errors.Is(err, orchestrator.ErrRefused) {
			w.refused[f.Name] = refusal{err, now}
		}
		if conflict == nil {
			one.pause = min(max(2*one.pause, firstPause), maxPause)
			one.next = now.Add(one.pause)
		}
	}
	w.mu.Unlock()
	if err == nil {
		w.Log.Info("raised", "fn", f.Name, "replicas", scaled.Wanted, "took", now.Sub(began))
	} else if ctx.Err() == nil {
		w.Log.Warn("could not raise a function yet", "fn", f.Name, "err", err)
	}
}

// startOrder lists what to raise so that a function can run. It looks only at the function and at what it depends on.
func startOrder(now time.Time, view *workload.View, name string) []string {
	if !view.PausesKnown() {
		return nil
	}
	var functions []*decide.Function
	seen := map[string]bool{}
	for next := []string{name}; len(next) > 0; next = next[1:] {
		f := view.Functions[next[0]]
		if f == nil || seen[f.Name] {
			continue
		}
		seen[f.Name] = true
		functions = append(functions, &decide.Function{
			Name: f.Name, Spec: f.Spec, Broken: len(f.Problems) > 0, Fixed: f.Fixed, FixedBy: f.FixedBy, Autoscaler: f.Autoscaler,
			StoppedByUser: f.StoppedByUser, Finished: f.Finished, Paused: view.Paused(f),
			Wanted: f.Wanted, Ready: f.Ready(), StartFailure: f.StartFailure(),
		})
		next = append(next, f.Spec.DependsOn...)
	}
	return decide.NewFacts(now, functions).StartOrder(name)
}
