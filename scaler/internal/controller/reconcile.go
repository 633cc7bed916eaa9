package controller

import (
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// functionState is what a term remembers about one function between reconcile passes.
type functionState struct {
	lastActive time.Time // last open or queued work, or wake, that this term saw
	hadWork    bool      // there was open or queued work in the last pass
	// observed is set after the first pass, and ready while a replica is ready. readySince is when the first
	// replica became ready, if this term saw that happen.
	observed, ready bool
	readySince      time.Time
	unreadySince    time.Time // since when the function has been awake without a ready replica
	drain           *drain.Drain
	putToSleep      time.Time // see decide.Function.PutToSleep
	// leaving are replicas that were asked to stop and may still exist. They must not be called.
	leaving      []drain.Victim
	leavingSince time.Time

	requestInFlight bool
	outcomeUnknown  bool // the last request may or may not have taken effect, so victims may be stopping
	retryAt         time.Time
	backoff         time.Duration
	// lastResponse is the scale that the orchestrator last returned. It is kept while the watch still shows
	// one of staleRevisions.
	lastResponse   *orchestrator.Scaled
	staleRevisions []orchestrator.Revision

	scaling     *scale.History // nil if the function has neither Target nor triggers
	timeAtMax   time.Duration  // total time limited by ReplicaMax
	lastAtMax   time.Time      // time of the last pass if ReplicaMax applied in it, else zero
	restart     *restart       // nil unless a restart is in progress
	decision    decide.Decision
	input       *decide.Function
	refusing    []string // ready replicas that refuse the edges' connections
	backlogFull []string // ready replicas whose accept backlog is full
	unreachable []string // ready replicas that have never accepted an edge's connection
	wakeErr     error    // why the orchestrator refuses to start the function
	waitingFor  string   // what a drain or a shrink waits for
	published   recordInputs
}

// FunctionMetrics are a function's values for metrics.
type FunctionMetrics struct {
	Function                string
	Current, Desired, Ready int
	UnreadySince            time.Time // since when replicas have been wanted but none is ready
	// Scaling is the last autoscaling decision, or nil. TimeAtMax is the total time for which ReplicaMax has
	// limited the function.
	Scaling   *scale.Decision
	TimeAtMax time.Duration
}

// reconcile makes one pass over all functions and acts on the decisions. It returns the latest time for the
// next pass (zero if there is none), and whether the queue's state should be read again.
func (t *term) reconcile(ctx context.Context, now time.Time, first bool) (next time.Time, refreshQueueState bool) {
	view := t.Workloads.View()
	hold := t.scaleDownHold(now, view)
	functions := t.decisionInputs(now, view, hold)
	facts := decide.NewFacts(now, functions)
	metrics := make([]FunctionMetrics, 0, len(functions))
	var records []*wire.FunctionRecord
	_, next = t.keepAwakeStage(now)
	for _, f := range functions {
		st, fn := t.states[f.Name], view.Functions[f.Name]
		st.input, st.decision = f, facts.Decide(f)
		if st.decision.Kind == decide.Operator && st.decision.Replicas == 0 {
			st.putToSleep = now
		}
		st.applyRestart(now, fn)
		next = earliestAfter(next, st.decision.Next, now)
		action := t.advanceDrain(now, fn, st, hold)
		if hold != "" && st.waitingFor == hold {
			next = earliestAfter(next, now.Add(holdRecheckInterval), now)
		}
		if record := t.updateRecord(fn, st); record != nil {
			records = append(records, record)
		}
		switch action {
		case drain.Publish:
			st.drain.Published = st.published.version
			next = earliestAfter(next, t.drainDeadline(st), now)
		case drain.RefreshEdges:
			refreshQueueState = true
		case drain.Stop:
			t.requestScaleDown(ctx, fn, st)
		case drain.Wait:
			next = earliestAfter(next, t.drainDeadline(st), now)
			next = earliestAfter(next, t.planScaleUp(ctx, now, fn, st), now)
		}
		metrics = append(metrics, FunctionMetrics{
			Function: f.Name, Current: f.Wanted, Desired: st.decision.Replicas, Ready: f.Ready, UnreadySince: f.UnreadySince,
			Scaling: st.decision.Scaling, TimeAtMax: st.updateTimeAtMax(now),
		})
	}
	t.requestScaleUps(ctx)
	records = append(records, t.publishOutsideView(now, view)...)
	if !first || len(records) <= maxInitialAnnouncements {
		for _, record := range records {
			t.announceRecord(record)
		}
	}
	t.Controller.metrics.Store(&metrics)
	return next, refreshQueueState
}

// earliestAfter returns the earlier of a and b. It ignores b unless b is after now, and a if it is zero.
func earliestAfter(a, b, now time.Time) time.Time {
	if b.IsZero() || !b.After(now) {
		return a
	}
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// decisionInputs gathers the inputs for package decide, sorted by function name. hold is the result of
// scaleDownHold.
func (t *term) decisionInputs(now time.Time, view *workload.View, hold string) []*decide.Function {
	loads, queued, woken, refusals := t.Loads.Functions(), t.Demand.Functions(), t.Waker.LastWakes(), t.Waker.Refusals()
	all := make([]*decide.Function, 0, len(view.Functions))
	keepAwake, _ := t.keepAwakeStage(now)
	for name, fn := range view.Functions {
		st := t.states[name]
		if st == nil {
			st = &functionState{}
			t.states[name] = st
		}
		load, inQueue := loads[name], queued[name]
		st.refusing, st.backlogFull, st.wakeErr = load.Refusing, load.BacklogFull, refusals[name]
		st.unreachable = load.Unreachable
		f := &decide.Function{
			Name: name, Spec: fn.Spec, Broken: len(fn.Problems) > 0, Fixed: fn.Fixed, FixedBy: fn.FixedBy,
			Autoscaler:    fn.Autoscaler,
			StoppedByUser: fn.StoppedByUser, Finished: fn.Finished,
			Wanted: st.currentScale(fn).Wanted, Ready: fn.Ready(), Existing: fn.Existing(), StartFailure: fn.StartFailure(),
			Open: decide.OpenCalls{
				InFlight: load.InFlight, Streams: load.Streams, Pending: load.Pending, Deliveries: load.Deliveries,
			},
			Demand:   decide.Demand(inQueue),
			LastWake: woken[name],
			Override: t.queueState.overrides[name],
			Deployed: fn.Deployed,
		}
		pausedSince, paused := view.PausedSince(fn)
		f.Paused, f.RaisedWhilePaused, f.KeepAwake = paused, paused && fn.RaisedAt.After(pausedSince), keepAwake
		if f.RaisedWhilePaused && st.input != nil && st.input.Wanted == 0 && f.Wanted > 0 {
			t.Log.Warn("something started a paused function; stopping it again", "fn", name)
		}
		switch {
		case f.Wanted == 0 || f.Ready > 0:
			st.unreadySince = time.Time{}
		case st.unreadySince.IsZero():
			st.unreadySince = now
		}
		f.UnreadySince, f.StartTimeout, f.PutToSleep = st.unreadySince, fn.StartTimeout, st.putToSleep
		if f.Ready == 0 {
			st.ready, st.readySince = false, time.Time{}
		} else if !st.ready {
			st.ready = true
			if st.observed { // otherwise a replica was ready before this leader's first pass
				st.readySince = now
			}
		}
		st.observed, f.ReadySince = true, st.readySince
		f.Scaling = t.scalingInputs(now, st, f, hold)
		_, triggered := f.Triggered()
		if open := load.HasOpenCalls() || inQueue.Queued+inQueue.Running+inQueue.Awaiting > 0 ||
			triggered > 0; open || st.hadWork {
			st.lastActive, st.hadWork = now, open // work that has just ended counts as activity until now
		}
		if f.LastWake.After(st.lastActive) {
			st.lastActive = f.LastWake
		}
		f.LastReported = maxTime(load.LastActive, st.lastActive)
		f.LastActive = maxTime(f.LastReported, t.queueState.lastActivity[name])
		if fn.Appeared || f.LastActive.IsZero() {
			f.Seen = fn.FirstSeen
		}
		// A function that was scaled up, even with kubectl or docker, stays up for at least the
		// idle time.
		f.Seen = maxTime(f.Seen, fn.RaisedAt)
		if at := maxTime(f.LastActive, f.Seen); !t.queueState.readAt.IsZero() && at.After(t.latestActivity[name]) {
			t.latestActivity[name] = at
		}
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b *decide.Function) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	return all
}

func maxTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// currentScale returns the newest known scale of a function: the one that the watch shows, unless the
// orchestrator has already returned a newer one.
func (st *functionState) currentScale(f *workload.Function) orchestrator.Scaled {
	if st.lastResponse != nil && f.Revision != st.lastResponse.Revision && slices.Contains(st.staleRevisions, f.Revision) {
		return *st.lastResponse
	}
	st.lastResponse, st.staleRevisions = nil, nil
	return orchestrator.Scaled{Wanted: f.Wanted, Revision: f.Revision}
}

// recordResponse records the orchestrator's response to a request with the precondition expected. That
// revision and all known earlier ones are now stale. Any other revision in the watch may be newer than the
// response, and takes precedence.
func (st *functionState) recordResponse(expected orchestrator.Revision, state orchestrator.Scaled) {
	if st.lastResponse != nil {
		st.staleRevisions = append(st.staleRevisions, st.lastResponse.Revision)
	} else {
		st.staleRevisions = nil
	}
	st.staleRevisions = append(st.staleRevisions, expected)
	st.lastResponse = &state
}
