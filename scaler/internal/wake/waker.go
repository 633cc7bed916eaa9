// Package wake scales functions up from zero, which it calls raising them. This needs no leader: a raise is
// idempotent, never lowers the count, and has the orchestrator's revision as its precondition. The bus
// assigns each wake request to one scaler, which acts at once. The others receive it too, and act as backups
// if the orchestrator does not show the change soon (ADR 25).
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
	// maxConcurrentWakes limits the requests in flight to the orchestrator. More would not wake functions
	// sooner, and would slow down other clients. With 64, an API server on two cores took 4 s for each of 500
	// requests, and the Lease was lost.
	maxConcurrentWakes = 8
	// watchLagTimeout is how long the watch may take to show a successful raise before the request is
	// repeated.
	watchLagTimeout = time.Second
	// assigneeHeadStart is how long a backup waits for the assigned scaler's raise to show.
	assigneeHeadStart = 30 * time.Millisecond
	// userStopLag is how long the watch may take to show that a user stopped a function. A wake that recent
	// may come from a call made after the stop.
	userStopLag = 250 * time.Millisecond
	// wakeRetention is how long wake times and refusals are kept.
	wakeRetention = time.Minute

	initialBackoff = 50 * time.Millisecond
	maxBackoff     = time.Second
)

// Options configures a Waker. All fields are required.
type Options struct {
	Orchestrator orchestrator.Orchestrator
	Workloads    *workload.Set
	// Hint publishes the address of one new replica.
	Hint func(function string, f *workload.Function, r *orchestrator.Replica)
	// Leading reports whether this scaler leads, in which case its records make hints unnecessary.
	Leading func() bool
	Log     *slog.Logger
}

// Waker scales functions up from zero. WakeAsBackup, WakeNow and Raise never block.
type Waker struct {
	Options
	signal notify.Signal

	mu              sync.Mutex
	pending         map[string]*pendingWake // by function
	lastWake        map[string]time.Time
	refused         map[string]refusal // by function
	requests        uint64             // requests made to the orchestrator
	watchGeneration int                // the last workload.View.Connected seen
}

// pendingWake is the state of one function that is being woken.
type pendingWake struct {
	expiresAt         time.Time
	actAt             time.Time // end of another scaler's head start; zero if not requested since it was last up
	assigned          bool      // the bus assigned the wake to this scaler
	inFlight          bool
	wasUp             bool                  // the function has been up since the wake and the last request
	succeededAt       time.Time             // of the last successful request, or zero
	succeededRevision orchestrator.Revision // what the watch showed at that time
	retryAt           time.Time
	backoff           time.Duration
	revision          orchestrator.Revision // from a conflict response, newer than the watch; may be empty
}

// refusal is the orchestrator's last refusal to raise a function.
type refusal struct {
	err error
	at  time.Time
}

// isOverruledByStop reports whether the user stopped the function after the wake, which cancels the wake.
func (w *pendingWake) isOverruledByStop(f *workload.Function, now time.Time) bool {
	return w.wasUp && !w.inFlight && f.Wanted == 0 && f.StoppedByUser &&
		now.Sub(w.expiresAt.Add(-decide.WakeTTL)) > userStopLag
}

// isFulfilled reports whether the function has been up since it was last wanted, so that a later stop must
// not be undone. A wake from the bus still lasts for WakeTTL, because its call may have arrived during the
// stop.
func (w *pendingWake) isFulfilled(lastWake, now time.Time) bool {
	return w.wasUp && !w.inFlight && !now.Before(lastWake.Add(decide.WakeTTL))
}

// comparePriority orders wakes when there are too many to send at once. Those assigned to this scaler come
// first, oldest first. The rest follow newest first, since their own scalers will reach those last.
func (w *pendingWake) comparePriority(b *pendingWake) int {
	switch {
	case w.assigned != b.assigned && w.assigned:
		return -1
	case w.assigned != b.assigned:
		return 1
	case w.assigned:
		return w.actAt.Compare(b.actAt)
	default:
		return b.actAt.Compare(w.actAt)
	}
}

// New makes a waker; Run does the work.
func New(options Options) *Waker {
	return &Waker{
		Options: options, signal: notify.New(),
		pending: map[string]*pendingWake{}, lastWake: map[string]time.Time{}, refused: map[string]refusal{},
	}
}

// WakeAsBackup handles a wake that is broadcast to all scalers. It acts only after assigneeHeadStart, and
// ignores unknown functions.
func (w *Waker) WakeAsBackup(functions []string) { w.recordWakes(functions, assigneeHeadStart) }

// WakeNow handles a wake that is assigned to this scaler.
func (w *Waker) WakeNow(functions []string) { w.recordWakes(functions, 0) }

func (w *Waker) recordWakes(functions []string, delay time.Duration) {
	now := time.Now()
	view := w.Workloads.View()
	w.mu.Lock()
	for _, name := range functions {
		if f := view.Functions[name]; f != nil && len(f.Problems) == 0 && !view.Paused(f) {
			w.lastWake[f.Name] = now
			w.addPending(f.Name, now, delay)
		}
	}
	w.mu.Unlock()
	w.signal.Send()
}

// Raise wakes a function on the leader's decision. If a wake request is already pending, the assigned scaler
// keeps its head start.
func (w *Waker) Raise(function string) {
	w.mu.Lock()
	now := time.Now()
	if pw := w.pending[function]; pw == nil || pw.actAt.IsZero() {
		w.addPending(function, now, 0)
	} else {
		pw.expiresAt = now.Add(decide.WakeTTL)
	}
	w.pending[function].wasUp = false
	w.mu.Unlock()
	w.signal.Send()
}

// addPending records that a function should be raised after delay. The caller holds mu.
func (w *Waker) addPending(function string, now time.Time, delay time.Duration) {
	pw := w.pending[function]
	if pw == nil {
		pw = &pendingWake{}
		w.pending[function] = pw
	}
	if act := now.Add(delay); pw.actAt.IsZero() || act.Before(pw.actAt) {
		pw.assigned = delay == 0 && (pw.actAt.IsZero() || now.Before(pw.actAt)) // a repetition changes nothing
		pw.actAt = act
	}
	pw.expiresAt = now.Add(decide.WakeTTL)
}

// LastWakes returns the time of each function's last wake request, except those cancelled by a user's stop.
func (w *Waker) LastWakes() map[string]time.Time {
	now, view := time.Now(), w.Workloads.View()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropCancelled(view, now)
	return maps.Clone(w.lastWake)
}

// Refusals returns, by function, the error with which the orchestrator refused a raise within the last
// minute.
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

// dropCancelled drops wakes that a user's stop or a pause has ended. The caller holds mu.
func (w *Waker) dropCancelled(view *workload.View, now time.Time) {
	for name, pw := range w.pending {
		if f := view.Functions[name]; f != nil && (pw.isOverruledByStop(f, now) || view.Paused(f) && !pw.inFlight) {
			delete(w.pending, name)
			delete(w.lastWake, name)
		}
	}
}

// RequestCount counts the requests made to the orchestrator.
func (w *Waker) RequestCount() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.requests
}

// Run raises functions until ctx is done, and then waits for the requests in flight.
func (w *Waker) Run(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	w.Workloads.Notify(changed)
	defer w.Workloads.StopNotify(changed)
	var wait sync.WaitGroup
	defer wait.Wait()
	slots := make(chan struct{}, maxConcurrentWakes)
	hints := newHintSender(w)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		now := time.Now()
		next := w.startDueWakes(ctx, now, &wait, slots, hints)
		next = min(next, hints.sendDue(now, w.Workloads.View()))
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

// startDueWakes starts the requests that are due, and returns the longest time to wait before the next call.
func (w *Waker) startDueWakes(
	ctx context.Context, now time.Time, wait *sync.WaitGroup, slots chan struct{}, hints *hintSender,
) time.Duration {
	view := w.Workloads.View()
	w.mu.Lock()
	defer w.mu.Unlock()
	next := time.Hour
	if view.Connected != w.watchGeneration { // the watch has reconnected, so retry without backoff
		w.watchGeneration = view.Connected
		for _, pw := range w.pending {
			pw.retryAt, pw.backoff = time.Time{}, 0
		}
	}
	w.dropCancelled(view, now)
	maps.DeleteFunc(w.lastWake, func(_ string, at time.Time) bool { return now.Sub(at) > wakeRetention })
	maps.DeleteFunc(w.refused, func(_ string, r refusal) bool { return now.Sub(r.at) > wakeRetention })
	order := map[string]bool{}
	for name, pw := range w.pending {
		if now.After(pw.expiresAt) && !pw.inFlight {
			delete(w.pending, name)
			continue
		}
		next = min(next, pw.expiresAt.Sub(now)+time.Millisecond)
		f := view.Functions[name]
		if f == nil {
			continue
		}
		if f.Wanted > 0 {
			pw.actAt, pw.wasUp = time.Time{}, true
			hints.track(name, now)
			continue
		}
		if pw.isFulfilled(w.lastWake[name], now) {
			delete(w.pending, name)
			continue
		}
		if now.Before(pw.actAt) {
			next = min(next, pw.actAt.Sub(now))
			continue
		}
		if pw.inFlight || len(slots) == cap(slots) { // a finishing request triggers another call
			continue
		}
		for _, raise := range startOrder(now, view, name) {
			order[raise] = true
		}
	}
	for name := range order {
		if w.pending[name] == nil {
			w.pending[name] = &pendingWake{expiresAt: now.Add(decide.WakeTTL)}
		}
	}
	for _, name := range slices.SortedFunc(maps.Keys(order), func(a, b string) int {
		return w.pending[a].comparePriority(w.pending[b])
	}) {
		pw := w.pending[name]
		ready := pw.retryAt
		if !pw.succeededAt.IsZero() && pw.succeededRevision == view.Functions[name].Revision {
			ready = pw.succeededAt.Add(watchLagTimeout)
		}
		if pw.inFlight || now.Before(ready) {
			next = min(next, max(ready.Sub(now), time.Millisecond))
			continue
		}
		select {
		case slots <- struct{}{}:
		default:
			return next // a finishing request triggers another call
		}
		pw.inFlight, pw.wasUp = true, false
		w.requests++
		f := view.Functions[name]
		revision := f.Revision
		if pw.revision != "" {
			revision = pw.revision
		}
		wait.Go(func() {
			w.sendWake(ctx, f, revision)
			<-slots
			w.signal.Send()
		})
	}
	return next
}

// sendWake sends one request to the orchestrator and records the outcome.
func (w *Waker) sendWake(ctx context.Context, f *workload.Function, revision orchestrator.Revision) {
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
	pw := w.pending[f.Name]
	if pw == nil {
		pw = &pendingWake{}
		w.pending[f.Name] = pw
	}
	pw.inFlight = false
	if err == nil {
		pw.succeededAt, pw.succeededRevision, pw.backoff, pw.revision = now, f.Revision, 0, ""
		delete(w.refused, f.Name)
	} else {
		pw.revision = scaled.Revision
		if errors.Is(err, orchestrator.ErrRefused) {
			w.refused[f.Name] = refusal{err, now}
		}
		if conflict == nil {
			pw.backoff = min(max(2*pw.backoff, initialBackoff), maxBackoff)
			pw.retryAt = now.Add(pw.backoff)
		}
	}
	w.mu.Unlock()
	if err == nil {
		w.Log.Info("raised", "fn", f.Name, "replicas", scaled.Wanted, "took", now.Sub(began))
	} else if ctx.Err() == nil {
		w.Log.Warn("wake request failed; will retry", "fn", f.Name, "err", err)
	}
}

// startOrder lists what to raise so that a function can run. It considers only the function and at what it depends on.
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
			Name: f.Name, Spec: f.Spec, Broken: len(f.Problems) > 0, Fixed: f.Fixed, FixedBy: f.FixedBy,
			Autoscaler:    f.Autoscaler,
			StoppedByUser: f.StoppedByUser, Finished: f.Finished, Paused: view.Paused(f),
			Wanted: f.Wanted, Ready: f.Ready(), StartFailure: f.StartFailure(),
		})
		next = append(next, f.Spec.DependsOn...)
	}
	return decide.NewFacts(now, functions).StartOrder(name)
}
