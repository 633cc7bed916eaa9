// Package wake scales functions up from zero. This needs no leader: a wake request to the orchestrator is
// idempotent, never lowers the count, and has the orchestrator's revision as its precondition. The bus
// assigns each wake to one scaler, which acts at once. The others receive it too, and act as backups if the
// orchestrator does not show the change soon (ADR 25).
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
	"github.com/slimfaas/slimfaas/shared/util/backoff"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// maxConcurrentWakes limits the requests in flight to the orchestrator. More would not wake functions
	// sooner, and would slow down other clients. With 64, an API server on two cores took 4 s for each of 500
	// requests, and the leading scaler failed to renew its Kubernetes Lease.
	maxConcurrentWakes = 8
	// watchLagTimeout is how long the orchestrator's watch may take to show a successful wake before the
	// request is repeated.
	watchLagTimeout = time.Second
	// assigneeHeadStart is how long a backup scaler waits for the assigned scaler's wake to take effect.
	assigneeHeadStart = 30 * time.Millisecond
	// userStopLag is how long the orchestrator's watch may take to show that a user stopped a function. A
	// wake that is younger than this may come from a call made after the stop, so the stop does not cancel
	// it.
	userStopLag = 250 * time.Millisecond
	// wakeHistoryRetention is how long wake times and refusals are kept.
	wakeHistoryRetention = time.Minute

	initialBackoff = 50 * time.Millisecond
	maxBackoff     = time.Second
)

// Options configures a Waker. All fields are required.
type Options struct {
	Orchestrator orchestrator.Orchestrator
	Workloads    *workload.Set
	// PublishHint tells edges the address of one new replica directly, ahead of the function table.
	PublishHint func(function string, f *workload.Function, r *orchestrator.Replica)
	// IsLeading reports whether this scaler leads, in which case its function table makes hints unnecessary.
	IsLeading func() bool
	Log       *slog.Logger
}

// Waker scales functions up from zero. WakeAsBackup, WakeNow and WakeForLeader never block.
type Waker struct {
	Options
	workAvailable notify.Signal

	mu              sync.Mutex
	pending         map[string]*pendingWake // by function
	lastWakeAt      map[string]time.Time
	lastRefusal     map[string]refusal // by function
	requestCount    uint64             // requests made to the orchestrator
	watchGeneration int                // the last workload.Snapshot.WatchGeneration seen
}

// pendingWake is the state of one function that is being woken.
type pendingWake struct {
	expiresAt         time.Time
	sendAt            time.Time // when to send the request; zero if no wake has arrived since the function was last awake
	assignedToSelf    bool      // the bus assigned the wake to this scaler
	inFlight          bool
	wasAwake          bool                  // the function has had replicas since the wake and the last request
	succeededAt       time.Time             // of the last successful request, or zero
	succeededRevision orchestrator.Revision // what the watch showed at that time
	retryAt           time.Time
	failures          int                   // consecutive ones; a conflict is no failure
	conflictRevision  orchestrator.Revision // from a conflict response, newer than the watch; may be empty
}

// refusal is the orchestrator's last refusal to wake a function.
type refusal struct {
	err error
	at  time.Time
}

// isCancelledByUserStop reports whether the user stopped the function after the wake, or it has exited
// successfully since. Either cancels the wake.
func (w *pendingWake) isCancelledByUserStop(f *workload.Function, now time.Time) bool {
	return w.wasAwake && !w.inFlight && f.DesiredReplicas == 0 && (f.StoppedByUser || f.RanToCompletion) &&
		now.Sub(w.expiresAt.Add(-decide.WakeTTL)) > userStopLag
}

// isFulfilled reports whether the function has been awake since the wake, so that a later stop must not be
// undone. A wake from the bus still lasts for WakeTTL, because its call may have arrived during the stop.
func (w *pendingWake) isFulfilled(lastWakeAt, now time.Time) bool {
	return w.wasAwake && !w.inFlight && !now.Before(lastWakeAt.Add(decide.WakeTTL))
}

// comparePriority orders wakes when there are too many to send at once. Those assigned to this scaler come
// first, oldest first. The rest follow newest first, since their own scalers will reach those last.
func (w *pendingWake) comparePriority(other *pendingWake) int {
	switch {
	case w.assignedToSelf != other.assignedToSelf && w.assignedToSelf:
		return -1
	case w.assignedToSelf != other.assignedToSelf:
		return 1
	case w.assignedToSelf:
		return w.sendAt.Compare(other.sendAt)
	default:
		return other.sendAt.Compare(w.sendAt)
	}
}

// New makes a waker; Run does the work.
func New(options Options) *Waker {
	return &Waker{
		Options:       options,
		workAvailable: notify.NewSignal(),
		pending:       map[string]*pendingWake{},
		lastWakeAt:    map[string]time.Time{},
		lastRefusal:   map[string]refusal{},
	}
}

// WakeAsBackup handles a wake that is broadcast to all scalers. It acts only after assigneeHeadStart, and
// ignores unknown functions.
func (w *Waker) WakeAsBackup(functions []string) { w.recordWakes(functions, assigneeHeadStart) }

// WakeNow handles a wake that is assigned to this scaler.
func (w *Waker) WakeNow(functions []string) { w.recordWakes(functions, 0) }

func (w *Waker) recordWakes(functions []string, headStart time.Duration) {
	now := time.Now()
	workloads := w.Workloads.Snapshot()
	w.mu.Lock()
	for _, name := range functions {
		if f := workloads.Functions[name]; f != nil && len(f.ConfigErrors) == 0 && !workloads.IsPaused(f) {
			w.lastWakeAt[f.Name] = now
			w.addPending(f.Name, now, headStart)
		}
	}
	w.mu.Unlock()
	w.workAvailable.Send()
}

// WakeForLeader wakes a function because the leading scaler has decided so. If a wake from the bus is already
// pending, the scaler that it was assigned to keeps its head start.
func (w *Waker) WakeForLeader(function string) {
	w.mu.Lock()
	now := time.Now()
	if pw := w.pending[function]; pw == nil || pw.sendAt.IsZero() {
		w.addPending(function, now, 0)
	} else {
		pw.expiresAt = now.Add(decide.WakeTTL)
	}
	w.pending[function].wasAwake = false
	w.mu.Unlock()
	w.workAvailable.Send()
}

// addPending records that a function should be woken once headStart has passed. The caller holds mu.
func (w *Waker) addPending(function string, now time.Time, headStart time.Duration) {
	pw := w.pending[function]
	if pw == nil {
		pw = &pendingWake{}
		w.pending[function] = pw
	}
	if sendAt := now.Add(headStart); pw.sendAt.IsZero() || sendAt.Before(pw.sendAt) {
		pw.assignedToSelf = headStart == 0 && (pw.sendAt.IsZero() || now.Before(pw.sendAt)) // a repetition changes nothing
		pw.sendAt = sendAt
	}
	pw.expiresAt = now.Add(decide.WakeTTL)
}

// LastWakes returns the time of each function's last wake request, except those cancelled by a user's stop.
func (w *Waker) LastWakes() map[string]time.Time {
	now, workloads := time.Now(), w.Workloads.Snapshot()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropCancelled(workloads, now)
	return maps.Clone(w.lastWakeAt)
}

// WakeErrors returns, by function, the error with which the orchestrator refused a wake within the last
// minute.
func (w *Waker) WakeErrors() map[string]error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.lastRefusal) == 0 {
		return nil
	}
	errs := make(map[string]error, len(w.lastRefusal))
	for name, r := range w.lastRefusal {
		errs[name] = r.err
	}
	return errs
}

// dropCancelled drops wakes that a user's stop or a pause has ended. The caller holds mu.
func (w *Waker) dropCancelled(workloads *workload.Snapshot, now time.Time) {
	for name, pw := range w.pending {
		if f := workloads.Functions[name]; f != nil &&
			(pw.isCancelledByUserStop(f, now) || (workloads.IsPaused(f) && !pw.inFlight)) {
			delete(w.pending, name)
			delete(w.lastWakeAt, name)
		}
	}
}

// RequestCount counts the requests made to the orchestrator.
func (w *Waker) RequestCount() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.requestCount
}

// Run wakes functions until ctx is done, and then waits for the requests in flight.
func (w *Waker) Run(ctx context.Context) error {
	workloadsChanged := make(chan struct{}, 1)
	w.Workloads.NotifyOnChange(workloadsChanged)
	defer w.Workloads.StopNotify(workloadsChanged)
	var wg sync.WaitGroup
	defer wg.Wait()
	slots := make(chan struct{}, maxConcurrentWakes)
	hints := newHintSender(w)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		now := time.Now()
		nextDelay := w.startDueWakes(ctx, now, &wg, slots, hints)
		nextDelay = min(nextDelay, hints.sendDue(now, w.Workloads.Snapshot()))
		timer.Reset(nextDelay)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.workAvailable:
		case <-workloadsChanged:
		case <-timer.C:
		}
	}
}

// startDueWakes starts the requests that are due, and returns the longest time to wait before the next call.
func (w *Waker) startDueWakes(
	ctx context.Context, now time.Time, wg *sync.WaitGroup, slots chan struct{}, hints *hintSender,
) time.Duration {
	workloads := w.Workloads.Snapshot()
	w.mu.Lock()
	defer w.mu.Unlock()
	nextDelay := time.Hour
	if workloads.WatchGeneration != w.watchGeneration { // the watch has reconnected, so retry without backoff
		w.watchGeneration = workloads.WatchGeneration
		for _, pw := range w.pending {
			pw.retryAt = time.Time{}
			pw.failures = 0
		}
	}
	w.dropCancelled(workloads, now)
	maps.DeleteFunc(w.lastWakeAt, func(_ string, at time.Time) bool { return now.Sub(at) > wakeHistoryRetention })
	maps.DeleteFunc(w.lastRefusal, func(_ string, r refusal) bool { return now.Sub(r.at) > wakeHistoryRetention })
	toWake := map[string]bool{}
	for name, pw := range w.pending {
		if now.After(pw.expiresAt) && !pw.inFlight {
			delete(w.pending, name)
			continue
		}
		nextDelay = min(nextDelay, pw.expiresAt.Sub(now)+time.Millisecond)
		f := workloads.Functions[name]
		if f == nil {
			continue
		}
		if f.DesiredReplicas > 0 {
			pw.sendAt = time.Time{}
			pw.wasAwake = true
			hints.track(name, now)
			continue
		}
		if pw.isFulfilled(w.lastWakeAt[name], now) {
			delete(w.pending, name)
			continue
		}
		if now.Before(pw.sendAt) {
			nextDelay = min(nextDelay, pw.sendAt.Sub(now))
			continue
		}
		if pw.inFlight || len(slots) == cap(slots) { // a finishing request triggers another call
			continue
		}
		for _, startable := range nextToStart(now, workloads, name) {
			toWake[startable] = true
		}
	}
	for name := range toWake {
		if w.pending[name] == nil {
			w.pending[name] = &pendingWake{expiresAt: now.Add(decide.WakeTTL)}
		}
	}
	for _, name := range slices.SortedFunc(maps.Keys(toWake), func(a, b string) int {
		return w.pending[a].comparePriority(w.pending[b])
	}) {
		pw := w.pending[name]
		if workloads.Functions[name].BlockingReplica(now) != "" {
			// Renew the wake, because the old replica may take longer than WakeTTL to exit.
			w.lastWakeAt[name] = now
			pw.expiresAt = now.Add(decide.WakeTTL)
			pw.wasAwake = false
			nextDelay = min(nextDelay, maxBackoff)
			continue
		}
		earliestSendAt := pw.retryAt
		if !pw.succeededAt.IsZero() && pw.succeededRevision == workloads.Functions[name].Revision {
			earliestSendAt = pw.succeededAt.Add(watchLagTimeout)
		}
		if pw.inFlight || now.Before(earliestSendAt) {
			nextDelay = min(nextDelay, max(earliestSendAt.Sub(now), time.Millisecond))
			continue
		}
		select {
		case slots <- struct{}{}:
		default:
			return nextDelay // a finishing request triggers another call
		}
		pw.inFlight = true
		pw.wasAwake = false
		w.requestCount++
		f := workloads.Functions[name]
		revision := f.Revision
		if pw.conflictRevision != "" {
			revision = pw.conflictRevision
		}
		wg.Go(func() {
			w.sendWake(ctx, f, revision)
			<-slots
			w.workAvailable.Send()
		})
	}
	return nextDelay
}

// sendWake sends one request to the orchestrator and records the outcome.
func (w *Waker) sendWake(ctx context.Context, f *workload.Function, revision orchestrator.Revision) {
	startedAt := time.Now()
	response, err := w.Orchestrator.Wake(ctx, f.Name, revision, f.Spec.At(startedAt).ActiveReplicas())
	var conflict *orchestrator.ConflictError
	if errors.As(err, &conflict) {
		response = conflict.Current
		if response.DesiredReplicas > 0 {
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
	isRepetition := !pw.succeededAt.IsZero() && pw.succeededRevision == f.Revision // the watch is lagging
	if err == nil {
		pw.succeededAt = now
		pw.succeededRevision = f.Revision
		pw.failures = 0
		pw.conflictRevision = ""
		delete(w.lastRefusal, f.Name)
	} else {
		pw.conflictRevision = response.Revision
		if errors.Is(err, orchestrator.ErrRefused) {
			w.lastRefusal[f.Name] = refusal{err, now}
		}
		if conflict == nil {
			pw.failures++
			pw.retryAt = now.Add(backoff.Delay(pw.failures, initialBackoff, maxBackoff))
		}
	}
	w.mu.Unlock()
	if err == nil && !isRepetition {
		w.Log.Info("raised", "fn", f.Name, "replicas", response.DesiredReplicas, "took", now.Sub(startedAt))
	} else if err != nil && ctx.Err() == nil {
		w.Log.Warn("wake request failed; will retry", "fn", f.Name, "err", err)
	}
}

// nextToStart lists the functions to wake now so that the named one can run: itself, or its sleeping
// dependencies first.
func nextToStart(now time.Time, workloads *workload.Snapshot, name string) []string {
	if !workloads.PausesKnown() {
		return nil
	}
	var functions []*decide.Function
	visited := map[string]bool{}
	for toVisit := []string{name}; len(toVisit) > 0; toVisit = toVisit[1:] {
		f := workloads.Functions[toVisit[0]]
		if f == nil || visited[f.Name] {
			continue
		}
		visited[f.Name] = true
		functions = append(functions, &decide.Function{
			Name:               f.Name,
			Spec:               f.Spec.At(now),
			HasInvalidConfig:   len(f.ConfigErrors) > 0,
			ExternallyManaged:  f.ExternallyManaged,
			ManagedBy:          f.ManagedBy,
			ReadyFor:           f.ReadyFor,
			FailedFor:          f.FailedFor,
			ExternalAutoscaler: f.ExternalAutoscaler,
			StoppedByUser:      f.StoppedByUser,
			KeptStoppedSince:   f.KeptStoppedSince(),
			RanToCompletion:    f.RanToCompletion,
			Paused:             workloads.IsPaused(f),
			DesiredReplicas:    f.DesiredReplicas,
			ReadyReplicas:      f.ReadyReplicas(),
			SchedulingFailure:  f.SchedulingFailure(),
		})
		toVisit = append(toVisit, f.Spec.DependsOn...)
	}
	return decide.NewEvaluator(now, functions).NextToStart(name)
}
