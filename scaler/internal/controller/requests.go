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
	initialBackoff = 100 * time.Millisecond
	maxBackoff     = 5 * time.Second
	// maxRequestsInFlight is the number of concurrent orchestrator requests at which scale-ups start to wait.
	// The Kubernetes driver sends this many per second, so waking another function is delayed by at most a
	// second.
	maxRequestsInFlight = 200
)

// scaleUp is a function that needs more replicas than it has.
type scaleUp struct {
	function *workload.Function
	state    *functionState
	current  orchestrator.Scaled
}

// taskResult is what a background task reports to the loop.
type taskResult struct {
	request       orchestrator.Request
	from          int // replicas before the request; the watch may show its effect before the response
	victims       []drain.Victim
	scaled        orchestrator.Scaled
	err           error
	savedActivity map[string]time.Time // set instead of the other fields when activity was saved
}

// planScaleUp wakes a function, or queues a scale-up for requestScaleUps, if it has fewer replicas than
// decided. It returns when to check again, or the zero time.
func (t *term) planScaleUp(ctx context.Context, now time.Time, f *workload.Function, st *functionState) time.Time {
	current := st.currentScale(f)
	target := st.decision.Replicas
	if st.requestInFlight {
		return time.Time{}
	}
	if st.outcomeUnknown {
		if now.Before(st.retryAt) {
			return st.retryAt
		}
		// Repeat the request. Its revision precondition reveals whether the first one took effect.
		t.sendScaleRequest(ctx, f, st, orchestrator.Request{
			Function: f.Name, Replicas: max(target, st.drain.Remaining), Victims: stoppableNames(st.drain),
			ForceStop: st.restart != nil,
			Epoch:     t.epoch, IfRevision: current.Revision,
		})
		return time.Time{}
	}
	if st.decision.Kind == decide.Untouched || target <= current.Wanted || !t.Workloads.View().PausesKnown() {
		return time.Time{}
	}
	if now.Before(st.retryAt) {
		return st.retryAt
	}
	// The waker always waits for dependencies, which a request to keep every function awake may override.
	if current.Wanted == 0 && target == decide.StartCount(f.Spec) && st.input.KeepAwake == decide.MaySleep {
		t.Waker.Raise(f.Name)
		return now.Add(time.Second)
	}
	t.scaleUps = append(t.scaleUps, scaleUp{f, st, current})
	return time.Time{}
}

// requestScaleUps asks for the replicas that this pass found missing. Functions with the smallest
// fraction of their needed replicas come first. Any left waiting are reconsidered when a request
// ends.
func (t *term) requestScaleUps(ctx context.Context) {
	slices.SortStableFunc(t.scaleUps, func(a, b scaleUp) int {
		return cmp.Compare(a.current.Wanted*b.state.decision.Replicas, b.current.Wanted*a.state.decision.Replicas)
	})
	for _, g := range t.scaleUps[:min(len(t.scaleUps), max(maxRequestsInFlight-t.requestsInFlight, 0))] {
		t.sendScaleRequest(ctx, g.function, g.state, orchestrator.Request{
			Function: g.function.Name, Replicas: g.state.decision.Replicas, Epoch: t.epoch, IfRevision: g.current.Revision,
		})
	}
	clear(t.scaleUps)
	t.scaleUps = t.scaleUps[:0]
}

// requestScaleDown asks the orchestrator to stop the victims that have finished draining.
func (t *term) requestScaleDown(ctx context.Context, f *workload.Function, st *functionState) {
	t.sendScaleRequest(ctx, f, st, orchestrator.Request{
		Function: f.Name, Replicas: st.drain.Remaining, Victims: stoppableNames(st.drain), ForceStop: st.restart != nil,
		Epoch: t.epoch, IfRevision: st.currentScale(f).Revision,
	})
}

func stoppableNames(d *drain.Drain) []string {
	if d == nil {
		return nil
	}
	all := make([]string, 0, len(d.Stoppable))
	for _, victim := range d.Stoppable {
		all = append(all, victim.Name)
	}
	return all
}

// sendScaleRequest sends a request in the background, provided that this scaler still holds the lock.
func (t *term) sendScaleRequest(
	ctx context.Context, f *workload.Function, st *functionState, request orchestrator.Request,
) {
	if !t.holdsLock() {
		return
	}
	var victims []drain.Victim
	if st.drain != nil {
		victims = st.drain.Stoppable
	}
	request.Reason = st.decision.Reason
	st.requestInFlight = true
	t.requestsInFlight++
	from := st.currentScale(f).Wanted
	t.Log.Info("scaling", "fn", f.Name, "from", from, "to", request.Replicas, "victims", request.Victims,
		"reason", st.decision.Reason)
	t.tasks.Go(func() {
		scaled, err := t.Orchestrator.Scale(ctx, request)
		t.deliverResult(ctx, taskResult{request: request, from: from, victims: victims, scaled: scaled, err: err})
	})
}

// deliverResult hands a result to the loop, unless the term is over.
func (t *term) deliverResult(ctx context.Context, result taskResult) {
	select {
	case t.results <- result:
	case <-ctx.Done():
	}
}

// handleReadyResults handles all other results that are ready. With many functions a pass is slow,
// and handling a single result per pass would allow only a few requests a second.
func (t *term) handleReadyResults() {
	for {
		select {
		case result := <-t.results:
			t.handleResult(result)
		default:
			return
		}
	}
}

// handleResult records the outcome of a request.
func (t *term) handleResult(result taskResult) {
	if result.savedActivity != nil {
		for name, at := range result.savedActivity {
			if at.After(t.savedActivity[name]) {
				t.savedActivity[name] = at
			}
		}
		return
	}
	t.requestsInFlight--
	st := t.states[result.request.Function]
	if st == nil || st.input == nil {
		return
	}
	st.requestInFlight = false
	now := time.Now()
	var conflict *orchestrator.Conflict
	switch {
	case result.err == nil:
		t.counters.scaled.Add(1)
		st.backoff, st.retryAt = 0, time.Time{}
		st.recordResponse(result.request.IfRevision, result.scaled)
		if st.scaling != nil && result.request.Replicas != result.from {
			st.scaling.RecordChange(now, result.from, result.request.Replicas, st.decision.Reason)
		}
		if len(result.victims) > 0 && result.request.Replicas < result.from {
			t.counters.drained.Add(1)
			st.leaving, st.leavingSince = append(st.leaving, result.victims...), now
		}
		st.outcomeUnknown = false
		if st.drain != nil {
			st.drain = st.drain.Remainder()
		}
	case errors.As(result.err, &conflict):
		st.backoff, st.retryAt = 0, now.Add(initialBackoff)
		st.recordResponse(result.request.IfRevision, conflict.Current)
		if st.outcomeUnknown {
			st.assumeVictimsStopped(now)
		}
	case errors.Is(result.err, orchestrator.ErrStaleEpoch):
		t.Log.Warn("another leader has contacted the orchestrator", "epoch", t.epoch)
		t.resignErr = result.err
	default:
		t.counters.failed.Add(1)
		st.backoff = min(max(2*st.backoff, initialBackoff), maxBackoff)
		st.retryAt = now.Add(st.backoff)
		if errors.Is(result.err, orchestrator.ErrUnreachable) && st.drain != nil {
			st.outcomeUnknown = true
		}
		t.Log.Warn("scale request failed", "fn", result.request.Function, "err", result.err, "again", st.backoff)
	}
}
