package controller

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

const (
	firstRetry = 100 * time.Millisecond
	maxRetry   = 5 * time.Second
	// maxAsking is the number of concurrent orchestrator requests from which growing functions must
	// wait. The Kubernetes driver sends this many in a second, so waking another function is
	// delayed by a second at most.
	maxAsking = 200
)

// growth is a function that needs more replicas than it has.
type growth struct {
	function *workload.Function
	work     *work
	current  orchestrator.Scaled
}

// result is what a background task reports to the loop.
type result struct {
	request orchestrator.Request
	from    int // replicas before the request, whose effect may be seen before the answer
	victims []drain.Victim
	scaled  orchestrator.Scaled
	err     error
	saved   map[string]time.Time // activity that was persisted; nil: this is about a request
}

// grow notes a function that has fewer replicas than decided, and returns when to try again; zero:
// no time is known.
func (t *term) grow(ctx context.Context, now time.Time, f *workload.Function, w *work) time.Time {
	current := w.wanted(f)
	target := w.decision.Replicas
	if w.busy {
		return time.Time{}
	}
	if w.unsure {
		if now.Before(w.retry) {
			return w.retry
		}
		// Repeating the request removes the doubt: the precondition shows whether the first request
		// was carried out.
		t.request(ctx, f, w, orchestrator.Request{
			Function: f.Name, Replicas: max(target, w.drain.Left), Victims: names(w.drain), End: w.restart != nil,
			Epoch: t.epoch, IfRevision: current.Revision,
		})
		return time.Time{}
	}
	if w.decision.Kind == decide.Untouched || target <= current.Wanted || !t.Workloads.View().PausesKnown() {
		return time.Time{}
	}
	if now.Before(w.retry) {
		return w.retry
	}
	// The waker always waits for dependencies, which a request to keep every function awake may override.
	if current.Wanted == 0 && target == decide.StartCount(f.Spec) && w.function.KeepAwake == decide.MaySleep {
		t.Waker.Raise(f.Name)
		return now.Add(time.Second)
	}
	t.behind = append(t.behind, growth{f, w, current})
	return time.Time{}
}

// askForMore asks for the replicas that this pass found missing. Functions with the smallest
// fraction of their needed replicas come first. Any left waiting are reconsidered when a request
// ends.
func (t *term) askForMore(ctx context.Context) {
	slices.SortStableFunc(t.behind, func(a, b growth) int {
		return cmp.Compare(a.current.Wanted*b.work.decision.Replicas, b.current.Wanted*a.work.decision.Replicas)
	})
	for _, g := range t.behind[:min(len(t.behind), max(maxAsking-t.asking, 0))] {
		t.request(ctx, g.function, g.work, orchestrator.Request{
			Function: g.function.Name, Replicas: g.work.decision.Replicas, Epoch: t.epoch, IfRevision: g.current.Revision,
		})
	}
	clear(t.behind)
	t.behind = t.behind[:0]
}

// shrink asks the orchestrator to stop the victims that are no longer in use.
func (t *term) shrink(ctx context.Context, f *workload.Function, w *work) {
	t.request(ctx, f, w, orchestrator.Request{
		Function: f.Name, Replicas: w.drain.Left, Victims: names(w.drain), End: w.restart != nil,
		Epoch: t.epoch, IfRevision: w.wanted(f).Revision,
	})
}

func names(d *drain.Drain) []string {
	if d == nil {
		return nil
	}
	all := make([]string, 0, len(d.Going))
	for _, victim := range d.Going {
		all = append(all, victim.Name)
	}
	return all
}

// request sends a request in the background, if this scaler certainly still leads.
func (t *term) request(ctx context.Context, f *workload.Function, w *work, request orchestrator.Request) {
	if !t.valid() {
		return
	}
	var victims []drain.Victim
	if w.drain != nil {
		victims = w.drain.Going
	}
	request.Reason = w.decision.Reason
	w.busy = true
	t.asking++
	from := w.wanted(f).Wanted
	t.Log.Info("scaling", "fn", f.Name, "from", from, "to", request.Replicas, "victims", request.Victims, "reason", w.decision.Reason)
	t.wait.Go(func() {
		scaled, err := t.Orchestrator.Scale(ctx, request)
		t.deliver(ctx, result{request: request, from: from, victims: victims, scaled: scaled, err: err})
	})
}

// deliver hands a result to the loop, unless the term is over.
func (t *term) deliver(ctx context.Context, done result) {
	select {
	case t.results <- done:
	case <-ctx.Done():
	}
}

// finishedMeanwhile handles all other results that are ready. With many functions a pass is slow,
// and handling a single result per pass would allow only a few requests a second.
func (t *term) finishedMeanwhile() {
	for {
		select {
		case done := <-t.results:
			t.finished(done)
		default:
			return
		}
	}
}

// finished records the outcome of a request.
func (t *term) finished(done result) {
	if done.saved != nil {
		for name, at := range done.saved {
			if at.After(t.saved[name]) {
				t.saved[name] = at
			}
		}
		return
	}
	t.asking--
	w := t.work[done.request.Function]
	if w == nil || w.function == nil {
		return
	}
	w.busy = false
	now := time.Now()
	var conflict *orchestrator.Conflict
	switch {
	case done.err == nil:
		t.counts.scaled.Add(1)
		w.pause, w.retry = 0, time.Time{}
		w.noteAnswer(done.request.IfRevision, done.scaled)
		if w.scaling != nil && done.request.Replicas != done.from {
			w.scaling.Changed(now, done.from, done.request.Replicas, w.decision.Reason)
		}
		if len(done.victims) > 0 && done.request.Replicas < done.from {
			t.counts.drained.Add(1)
			w.leaving, w.left = append(w.leaving, done.victims...), now
		}
		w.unsure = false
		if w.drain != nil {
			w.drain = w.drain.Rest()
		}
	case errors.As(done.err, &conflict):
		w.pause, w.retry = 0, now.Add(firstRetry)
		w.noteAnswer(done.request.IfRevision, conflict.Current)
		if w.unsure {
			w.resolve(now)
		}
	case errors.Is(done.err, orchestrator.ErrStaleEpoch):
		t.Log.Warn("another leader has spoken to the orchestrator", "epoch", t.epoch)
		t.resign = done.err
	default:
		t.counts.failed.Add(1)
		w.pause = min(max(2*w.pause, firstRetry), maxRetry)
		w.retry = now.Add(w.pause)
		if errors.Is(done.err, orchestrator.ErrUnreachable) && w.drain != nil {
			w.unsure = true
		}
		t.Log.Warn("the orchestrator did not scale", "fn", done.request.Function, "err", done.err, "again", w.pause)
	}
}
