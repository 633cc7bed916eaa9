package controller

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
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

// recordInputs holds the values that a function's last record was built from. While they stay the same, no
// new record is needed.
type recordInputs struct {
	function *workload.Function
	reason   string
	awaited  []string
	wanted   int
	draining []drain.Victim
	version  drain.Version
	// obstacles explain to people why no replica takes calls.
	obstacles []string
	pausedBy  string
	keepAwake wire.KeepAwake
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
		w, fn := t.states[f.Name], view.Functions[f.Name]
		w.input, w.decision = f, facts.Decide(f)
		if w.decision.Kind == decide.Operator && w.decision.Replicas == 0 {
			w.putToSleep = now
		}
		w.applyRestart(now, fn)
		next = earliestAfter(next, w.decision.Next, now)
		action := t.advanceDrain(now, fn, w, hold)
		if hold != "" && w.waitingFor == hold {
			next = earliestAfter(next, now.Add(holdRecheckInterval), now)
		}
		if record := t.updateRecord(fn, w); record != nil {
			records = append(records, record)
		}
		switch action {
		case drain.Publish:
			w.drain.Published = w.published.version
			next = earliestAfter(next, t.drainDeadline(w), now)
		case drain.RefreshEdges:
			refreshQueueState = true
		case drain.Stop:
			t.requestScaleDown(ctx, fn, w)
		case drain.Wait:
			next = earliestAfter(next, t.drainDeadline(w), now)
			next = earliestAfter(next, t.planScaleUp(ctx, now, fn, w), now)
		}
		metrics = append(metrics, FunctionMetrics{Function: f.Name, Current: f.Wanted, Desired: w.decision.Replicas, Ready: f.Ready, UnreadySince: f.UnreadySince, Scaling: w.decision.Scaling, TimeAtMax: w.updateTimeAtMax(now)})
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
		w := t.states[name]
		if w == nil {
			w = &functionState{}
			t.states[name] = w
		}
		load, inQueue := loads[name], queued[name]
		w.refusing, w.backlogFull, w.wakeErr = load.Refusing, load.BacklogFull, refusals[name]
		w.unreachable = load.Unreachable
		f := &decide.Function{
			Name: name, Spec: fn.Spec, Broken: len(fn.Problems) > 0, Fixed: fn.Fixed, FixedBy: fn.FixedBy, Autoscaler: fn.Autoscaler,
			StoppedByUser: fn.StoppedByUser, Finished: fn.Finished,
			Wanted: w.currentScale(fn).Wanted, Ready: fn.Ready(), Existing: fn.Existing(), StartFailure: fn.StartFailure(),
			Open:     decide.OpenCalls{InFlight: load.InFlight, Streams: load.Streams, Pending: load.Pending, Deliveries: load.Deliveries},
			Demand:   decide.Demand(inQueue),
			LastWake: woken[name],
			Override: t.queueState.overrides[name],
			Deployed: fn.Deployed,
		}
		pausedSince, paused := view.PausedSince(fn)
		f.Paused, f.RaisedWhilePaused, f.KeepAwake = paused, paused && fn.RaisedAt.After(pausedSince), keepAwake
		if f.RaisedWhilePaused && w.input != nil && w.input.Wanted == 0 && f.Wanted > 0 {
			t.Log.Warn("something started a paused function; stopping it again", "fn", name)
		}
		switch {
		case f.Wanted == 0 || f.Ready > 0:
			w.unreadySince = time.Time{}
		case w.unreadySince.IsZero():
			w.unreadySince = now
		}
		f.UnreadySince, f.StartTimeout, f.PutToSleep = w.unreadySince, fn.StartsWithin, w.putToSleep
		if f.Ready == 0 {
			w.ready, w.readySince = false, time.Time{}
		} else if !w.ready {
			w.ready = true
			if w.observed { // otherwise a replica was ready before this leader's first pass
				w.readySince = now
			}
		}
		w.observed, f.ReadySince = true, w.readySince
		f.Scaling = t.scalingInputs(now, w, f, hold)
		_, triggered := f.Triggered()
		if open := load.HasOpenCalls() || inQueue.Queued+inQueue.Running+inQueue.Awaiting > 0 || triggered > 0; open || w.hadWork {
			w.lastActive, w.hadWork = now, open // work that has just ended counts as activity until now
		}
		if f.LastWake.After(w.lastActive) {
			w.lastActive = f.LastWake
		}
		f.LastReported = maxTime(load.LastActive, w.lastActive)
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
func (w *functionState) currentScale(f *workload.Function) orchestrator.Scaled {
	if w.lastResponse != nil && f.Revision != w.lastResponse.Revision && slices.Contains(w.staleRevisions, f.Revision) {
		return *w.lastResponse
	}
	w.lastResponse, w.staleRevisions = nil, nil
	return orchestrator.Scaled{Wanted: f.Wanted, Revision: f.Revision}
}

// recordResponse records the orchestrator's response to a request with the precondition expected. That
// revision and all known earlier ones are now stale. Any other revision in the watch may be newer than the
// response, and takes precedence.
func (w *functionState) recordResponse(expected orchestrator.Revision, state orchestrator.Scaled) {
	if w.lastResponse != nil {
		w.staleRevisions = append(w.staleRevisions, w.lastResponse.Revision)
	} else {
		w.staleRevisions = nil
	}
	w.staleRevisions = append(w.staleRevisions, expected)
	w.lastResponse = &state
}

// advanceDrain advances the function's drain.
func (t *term) advanceDrain(now time.Time, f *workload.Function, w *functionState, hold string) drain.Action {
	current := w.currentScale(f)
	w.preventScaleDown(f, current.Wanted)
	w.pruneLeaving(now, f, current)
	w.waitingFor = ""
	if w.requestInFlight {
		return drain.Wait
	}
	if w.outcomeUnknown {
		if w.lastResponse == nil && f.Revision != w.published.function.Revision {
			w.assumeVictimsStopped(now) // the watch shows a change
		} else {
			w.waitingFor = "the orchestrator's answer"
			return drain.Wait
		}
	}
	if w.decision.Kind == decide.Untouched {
		t.cancelDrain(f, w)
		return drain.Wait
	}
	var callTime time.Duration
	if w.scaling != nil {
		callTime = w.scaling.CallTime()
	}
	previous := w.drain
	var action drain.Action
	w.drain, action, w.waitingFor = drain.Step(w.drain, drain.Input{
		Now: now, Target: w.decision.Replicas, Wanted: current.Wanted, Replicas: t.drainCandidates(f, w, current), Ordered: f.Kind == "StatefulSet",
		Together: w.decision.Kind == decide.Idle, Hold: hold, Timeout: t.drainTimeout(w), CallTime: callTime,
		Edges: t.liveEdgeNames(), Reported: t.drainReportLookup(f.Name), EdgesReadAt: t.queueState.readAt,
	})
	if previous != nil && w.drain == nil {
		t.counters.cancelled.Add(1)
		t.Log.Info("drain cancelled", "fn", f.Name, "reason", w.decision.Reason)
	}
	if previous == nil && w.drain != nil {
		t.Log.Info("draining", "fn", f.Name, "to", w.decision.Replicas, "victims", w.drain.Victims, "reason", w.decision.Reason)
	}
	if action == drain.Stop && now.Before(w.retryAt) {
		return drain.Wait
	}
	return action
}

func (t *term) cancelDrain(f *workload.Function, w *functionState) {
	if w.drain != nil {
		t.counters.cancelled.Add(1)
		t.Log.Info("drain cancelled", "fn", f.Name, "reason", w.decision.Reason)
		w.drain = nil
	}
}

// drainTimeout returns how long a drain waits for open work, or 0 for no limit. The autoscaler never stops a
// replica that still has calls.
func (t *term) drainTimeout(w *functionState) time.Duration {
	switch w.decision.Kind {
	case decide.Operator:
		return t.ShrinkDrain
	case decide.Load:
		return 0
	default:
		return t.IdleDrain
	}
}

// drainDeadline returns when the function's drain stops waiting for open work. It returns the zero time if
// there is no drain or no limit.
func (t *term) drainDeadline(w *functionState) time.Time {
	if timeout := t.drainTimeout(w); w.drain != nil && timeout > 0 {
		return w.drain.Since.Add(timeout)
	}
	return time.Time{}
}

// drainCandidates returns the replicas that exist and were not asked to stop. The list is needed only
// for a shrink, and is nil otherwise.
func (t *term) drainCandidates(f *workload.Function, w *functionState, current orchestrator.Scaled) []drain.Replica {
	if w.decision.Replicas >= current.Wanted {
		return nil
	}
	open := t.Loads.OpenByReplica(f.Name)
	all := make([]drain.Replica, 0, len(f.Replicas))
	for i := range f.Replicas {
		r := &f.Replicas[i]
		victim := drain.Victim{Name: r.Name, Instance: r.Instance}
		if r.Phase == orchestrator.Gone || slices.Contains(w.leaving, victim) {
			continue
		}
		all = append(all, drain.Replica{
			Victim: victim, Routable: publisher.Routable(r), Open: open[r.Name], Old: w.restart.replaces(victim),
		})
	}
	return all
}

func (t *term) liveEdgeNames() []string {
	names := make([]string, 0, len(t.queueState.liveEdges))
	for _, edge := range t.queueState.liveEdges {
		names = append(names, edge.Name)
	}
	return names
}

// drainReportLookup returns a lookup of what an edge has reported about a victim of the function.
func (t *term) drainReportLookup(function string) func(edge string, victim drain.Victim) drain.Report {
	return func(edge string, victim drain.Victim) drain.Report {
		i := slices.IndexFunc(t.queueState.liveEdges, func(e demand.Edge) bool { return e.Name == edge })
		if i < 0 {
			return drain.Report{}
		}
		version, open, ok := t.Loads.Draining(t.queueState.liveEdges[i], function, victim.Name)
		return drain.Report{Version: drain.Version{Epoch: version.GetEpoch(), Seq: version.GetSeq()}, Open: open, Known: ok}
	}
}

// pruneLeaving forgets victims that are gone, and victims the orchestrator has kept after all.
func (w *functionState) pruneLeaving(now time.Time, f *workload.Function, current orchestrator.Scaled) {
	if len(w.leaving) == 0 {
		return
	}
	const grace = 3 * time.Second // the orchestrator may take a moment to start stopping a victim
	var alive []drain.Victim
	existing := 0
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase == orchestrator.Gone {
			continue
		}
		existing++
		if victim := (drain.Victim{Name: r.Name, Instance: r.Instance}); slices.Contains(w.leaving, victim) {
			alive = append(alive, victim)
		}
	}
	if w.lastResponse == nil && !w.requestInFlight && !w.outcomeUnknown {
		if surplus := max(existing-current.Wanted, 0); surplus < len(alive) && now.Sub(w.leavingSince) > grace {
			alive = alive[:surplus]
		}
		w.leaving = alive
	}
}

// assumeVictimsStopped clears outcomeUnknown by assuming that the last request took effect.
func (w *functionState) assumeVictimsStopped(now time.Time) {
	w.outcomeUnknown = false
	if w.drain != nil {
		w.leaving, w.leavingSince, w.drain = append(w.leaving, w.drain.Stoppable...), now, w.drain.Remainder()
	}
}

// publishReplicaChanges republishes the functions whose replicas have changed, using the last decision, so
// that edges learn of a ready or terminating pod before the next pass.
func (t *term) publishReplicaChanges() {
	if !t.holdsLock() {
		return
	}
	view := t.Workloads.View()
	for name, fn := range view.Functions {
		w := t.states[name]
		if w == nil || w.outcomeUnknown || w.published.function == nil || w.published.function == fn {
			continue
		}
		if record := t.updateRecord(fn, w); record != nil {
			t.announceRecord(record)
		}
	}
}

// updateRecord builds the function's record and sets it in the table. The result is nil if nothing has
// changed.
func (t *term) updateRecord(f *workload.Function, w *functionState) *wire.FunctionRecord {
	wanted := w.currentScale(f).Wanted
	draining := w.leaving
	if w.drain != nil {
		draining = append(slices.Clone(draining), w.drain.Victims...)
		// Edges repeat a wake until the record wants replicas. Replicas that are draining must not count as
		// wanted, or the edges would stop asking and the drain would not be cancelled.
		wanted = min(wanted, w.decision.Replicas)
	}
	if w.decision.PausedBy == f.Name {
		draining, wanted = allReplicas(f), 0
	}
	inputs := recordInputs{function: f, reason: w.decision.Reason, awaited: w.decision.CallsWaitFor, wanted: wanted, draining: draining, version: w.published.version, obstacles: w.listObstacles(f)}
	inputs.pausedBy, inputs.keepAwake = w.decision.PausedBy, w.keepAwakeState()
	sameObstacles := slices.Equal(w.published.obstacles, inputs.obstacles)
	if w.published.function == f && w.published.reason == inputs.reason && w.published.wanted == wanted &&
		w.published.pausedBy == inputs.pausedBy && w.published.keepAwake == inputs.keepAwake &&
		slices.Equal(w.published.awaited, inputs.awaited) && slices.Equal(w.published.draining, draining) && sameObstacles {
		return nil
	}
	if !sameObstacles && len(inputs.obstacles) > 0 {
		t.Log.Warn("function cannot take calls", "fn", f.Name, "reason", strings.Join(inputs.obstacles, "; "))
	}
	next := publisher.Record(f, wanted, inputs.reason, inputs.obstacles, func(name, instance string) bool {
		return slices.Contains(draining, drain.Victim{Name: name, Instance: instance})
	})
	next.Awaited, next.PausedBy, next.KeepAwake = inputs.awaited, inputs.pausedBy, inputs.keepAwake
	if subject := t.Workloads.PauseSubject(f); subject != f.Name {
		next.PauseSubject = subject
	}
	record, changed := t.Publisher.Set(next)
	inputs.version = drain.Version{Epoch: record.GetVersion().GetEpoch(), Seq: record.GetVersion().GetSeq()}
	w.published = inputs
	if !changed {
		return nil
	}
	return record
}
