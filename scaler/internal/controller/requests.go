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
	"github.com/slimfaas/slimfaas/shared/util/backoff"
)

const (
	initialBackoff = 100 * time.Millisecond
	maxBackoff     = 5 * time.Second
	// maxRequestsInFlight is the number of concurrent orchestrator requests at which scale-ups start to wait.
	// The Kubernetes driver is limited to this many requests per second, so a full backlog delays the wake of
	// another function by at most a second.
	maxRequestsInFlight = 200
)

// scaleRequests is the state of a function's requests to the orchestrator.
type scaleRequests struct {
	scaleRequestInFlight bool
	scaleOutcomeUnknown  bool                  // the last request may or may not have taken effect
	unansweredRevision   orchestrator.Revision // the precondition of that request
	retryAt              time.Time
	failedRequests       int   // consecutive ones; a conflict is no failure
	stopErr              error // why the last request failed, if that was to stop replicas
	// lastScaleResponse is the scale that the orchestrator last returned. It is kept while the watch still shows
	// one of staleRevisions.
	lastScaleResponse *orchestrator.ScaleResult
	staleRevisions    []orchestrator.Revision
}

// retryDelay returns the pause that follows the last failed request.
func (s *scaleRequests) retryDelay() time.Duration {
	return backoff.Delay(s.failedRequests, initialBackoff, maxBackoff)
}

// scaleUp is a function that needs more replicas than it has.
type scaleUp struct {
	function *workload.Function
	state    *functionState
	current  orchestrator.ScaleResult
}

// taskResult is what a background task reports to the leader's goroutine.
type taskResult struct {
	request        orchestrator.ScaleRequest
	replicasBefore int // saved because the watch may show the new count before the response arrives
	victims        []drain.Victim
	stopsOldClones bool // they stop without a change of the count
	response       orchestrator.ScaleResult
	err            error
	savedActivity  map[string]time.Time // set instead of the other fields when activity was saved
	idleCheck      *idleCheckReport     // set instead of the other fields when an idle check has ended
}

// planScaleUp wakes a function, or queues a scale-up for requestScaleUps, if it has fewer replicas than
// decided. It returns when to check again, or the zero time.
func (t *leaderTerm) planScaleUp(
	ctx context.Context, now time.Time, f *workload.Function, st *functionState,
) time.Time {
	current := st.refreshScale(f)
	targetReplicas := st.decision.Replicas
	if st.scaleRequestInFlight {
		return time.Time{}
	}
	if st.scaleOutcomeUnknown {
		if now.Before(st.retryAt) {
			return st.retryAt
		}
		// Repeat the request. Its revision precondition reveals whether the first one took effect.
		t.requestScaleDown(ctx, f, st)
		return time.Time{}
	}
	if st.decision.Kind == decide.Unmanaged || targetReplicas <= current.DesiredReplicas ||
		!t.Workloads.Snapshot().PausesKnown() {
		return time.Time{}
	}
	if now.Before(st.retryAt) {
		return st.retryAt
	}
	isMember := f.Spec.Group != nil
	if isMember && !st.turn.MayStart {
		return time.Time{}
	}
	// The waker always waits for dependencies. A request to keep every function awake may have to skip that
	// wait, so it bypasses the waker. So does a member of an exclusive group, whose start needs the epoch.
	if !isMember && current.DesiredReplicas == 0 && targetReplicas == f.Spec.At(now).ActiveReplicas() &&
		st.decisionInput.KeepAwakeStage == decide.KeepAwakeOff {
		t.Waker.WakeForLeader(f.Name)
		return now.Add(time.Second)
	}
	if st.decisionInput.BlockingReplica != "" {
		return now.Add(time.Second) // no event announces its exit deadline
	}
	t.scaleUps = append(t.scaleUps, scaleUp{f, st, current})
	return time.Time{}
}

// requestScaleUps asks for the replicas that this pass found missing. Functions with the smallest
// fraction of their needed replicas come first. Any left waiting are reconsidered when a request
// ends.
func (t *leaderTerm) requestScaleUps(ctx context.Context) {
	slices.SortStableFunc(t.scaleUps, func(a, b scaleUp) int {
		return cmp.Compare(a.current.DesiredReplicas*b.state.decision.Replicas,
			b.current.DesiredReplicas*a.state.decision.Replicas)
	})
	for _, up := range t.scaleUps[:min(len(t.scaleUps), max(maxRequestsInFlight-t.requestsInFlight, 0))] {
		t.sendScaleRequest(ctx, up.function, up.state, orchestrator.ScaleRequest{
			Function:   up.function.Name,
			Replicas:   up.state.decision.Replicas,
			Epoch:      t.epoch,
			IfRevision: up.current.Revision,
		})
	}
	clear(t.scaleUps)
	t.scaleUps = t.scaleUps[:0]
}

// requestScaleDown asks the orchestrator to stop the victims that have no open calls left.
func (t *leaderTerm) requestScaleDown(ctx context.Context, f *workload.Function, st *functionState) {
	busyOldClones := countOldClones(f, st.drain.Victims) - countOldClones(f, st.drain.Stoppable)
	remaining := min(st.drain.RemainingReplicas-busyOldClones, st.refreshScale(f).DesiredReplicas)
	t.sendScaleRequest(ctx, f, st, orchestrator.ScaleRequest{
		Function:   f.Name,
		Replicas:   max(st.decision.Replicas, remaining),
		Victims:    stoppableNames(st.drain),
		ForceStop:  st.restart.IsReplacing() || st.decisionInput.Paused,
		Epoch:      t.epoch,
		IfRevision: st.refreshScale(f).Revision,
	})
}

func stoppableNames(d *drain.Drain) []string {
	names := make([]string, 0, len(d.Stoppable))
	for _, victim := range d.Stoppable {
		names = append(names, victim.Name)
	}
	return names
}

// sendScaleRequest sends a request in the background, provided that this scaler still holds the leader lock.
func (t *leaderTerm) sendScaleRequest(
	ctx context.Context, f *workload.Function, st *functionState, request orchestrator.ScaleRequest,
) {
	if !t.holdsLock() {
		return
	}
	var victims []drain.Victim
	if st.drain != nil {
		victims = st.drain.Stoppable
	}
	stopsOldClones := len(request.Victims) > 0 && countOldClones(f, victims) > 0
	request.Reason = st.decision.Reason
	st.scaleRequestInFlight = true
	t.requestsInFlight++
	replicasBefore := st.refreshScale(f).DesiredReplicas
	t.Log.Info("scaling", "fn", f.Name, "from", replicasBefore, "to", request.Replicas, "victims", request.Victims,
		"reason", st.decision.Reason)
	var confirmations []orchestrator.ScaleRequest
	if st.turn.MayStart && request.Replicas > 0 {
		confirmations = t.sleepConfirmations(f)
	}
	t.tasks.Go(func() {
		scaled, err := t.scaleAfter(ctx, confirmations, request)
		t.deliverResult(ctx, taskResult{
			request:        request,
			replicasBefore: replicasBefore,
			victims:        victims,
			stopsOldClones: stopsOldClones,
			response:       scaled,
			err:            err,
		})
	})
}

// deliverResult sends a result to the leader's goroutine, unless the term is over.
func (t *leaderTerm) deliverResult(ctx context.Context, result taskResult) {
	select {
	case t.results <- result:
	case <-ctx.Done():
	}
}

// handlePendingResults handles all task results that are waiting. With many functions a reconcile pass is
// slow, and handling a single result per pass would allow only a few requests a second.
func (t *leaderTerm) handlePendingResults() {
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
func (t *leaderTerm) handleResult(result taskResult) {
	if result.idleCheck != nil {
		t.handleIdleCheck(result.idleCheck)
		return
	}
	if result.savedActivity != nil {
		for name, activeAt := range result.savedActivity {
			if activeAt.After(t.savedActivity[name]) {
				t.savedActivity[name] = activeAt
			}
		}
		return
	}
	t.requestsInFlight--
	st := t.states[result.request.Function]
	if st == nil {
		return
	}
	st.scaleRequestInFlight = false
	st.stopErr = nil
	now := time.Now()
	st.startUnconfirmedUntil = time.Time{}
	if st.decisionInput.Spec.Group != nil && result.replicasBefore == 0 &&
		errors.Is(result.err, orchestrator.ErrUnreachable) {
		st.startUnconfirmedUntil = now.Add(unconfirmedStartTimeout)
	}
	var conflict *orchestrator.ConflictError
	switch {
	case result.err == nil:
		t.totals.ScaleRequests++
		st.failedRequests = 0
		st.retryAt = time.Time{}
		if result.replicasBefore == 0 && result.request.Replicas == 0 {
			st.retryAt = now.Add(initialBackoff) // only the watch shows that stopFrozenIfPaused has had its effect
		}
		st.recordScaleResponse(result.request.IfRevision, result.response)
		if st.scalingHistory != nil && result.request.Replicas != result.replicasBefore {
			st.scalingHistory.RecordChange(now, result.replicasBefore, result.request.Replicas, st.decision.Reason)
		}
		if result.stopsOldClones || (len(result.victims) > 0 && result.request.Replicas < result.replicasBefore) {
			t.totals.CompletedDrains++
			st.stoppingReplicas, st.stoppingSince = append(st.stoppingReplicas, result.victims...), now
		}
		st.scaleOutcomeUnknown = false
		if st.drain != nil {
			st.drain = st.drain.WithoutStoppable()
		}
	case errors.As(result.err, &conflict):
		st.failedRequests, st.retryAt = 0, now.Add(initialBackoff)
		st.recordScaleResponse(result.request.IfRevision, conflict.Current)
		if st.scaleOutcomeUnknown {
			st.assumeVictimsStopped(now)
		}
	case errors.Is(result.err, orchestrator.ErrStaleEpoch):
		t.Log.Warn("another leader has contacted the orchestrator", "epoch", t.epoch)
		t.resignErr = result.err
	default:
		t.totals.FailedRequests++
		st.failedRequests++
		st.retryAt = now.Add(st.retryDelay())
		if result.request.Replicas < result.replicasBefore {
			st.stopErr = result.err
		}
		if errors.Is(result.err, orchestrator.ErrUnreachable) && st.drain != nil {
			st.scaleOutcomeUnknown = true
			st.unansweredRevision = result.request.IfRevision
		}
		t.Log.Warn("scale request failed", "fn", result.request.Function, "err", result.err, "again", st.retryDelay())
	}
}
