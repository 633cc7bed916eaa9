package controller

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/decide/scale"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/restart"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// functionState is what the leading scaler remembers about one function between reconcile passes.
type functionState struct {
	lastActiveAt    time.Time // last open or queued work, or wake, that this term saw
	hadWork         bool      // there was open or queued work in the last pass
	drain           *drain.Drain
	wakeLoop        decide.WakeLoop
	wakes           wakeHistory
	wakeGroup       wakeGroupState
	promptWakes     int       // the count of wakeLoop in the last pass
	forcedToSleepAt time.Time // last pass in which an operator kept it at zero replicas
	endedSleepID    int64     // of the last sleep that a call or wake has ended, or zero
	// stoppingReplicas are replicas that were asked to stop and may still exist. They must not be called.
	stoppingReplicas []drain.Victim
	stoppingSince    time.Time
	operatorTimeout  *operatorTimeout // of the latest restart or pause, or nil
	cuts             cutHistory
	starts           startTracker
	abandonedStart   abandonedStart

	callCount    uint64    // as clientNeed has last read it
	lastCalledAt time.Time // about when that count last rose

	// awaitedFollowers are those that its calls wait for, or would wait for if it woke.
	awaitedFollowers []string

	scaleRequests

	turn            decide.Turn           // what the exclusive groups require of the function
	plannedRevision orchestrator.Revision // of a member, when the turns were last planned
	// startUnconfirmedUntil is set while a request to start a member may have taken effect unseen.
	startUnconfirmedUntil time.Time

	scalingHistory   *scale.History // nil if the function has neither Target nor triggers
	timeAtReplicaMax time.Duration  // total time limited by ReplicaMax
	lastCappedAt     time.Time      // time of the last pass if ReplicaMax applied in it, else zero
	idleChecks       idleChecks
	restart          *restart.Restart // the latest one, or nil
	decision         decide.Decision
	decisionInput    *decide.Function // of the latest pass
	load             demand.Load      // as the edges have reported it
	portFailures     []string         // warnings for the ports that edges could not open
	sourceWarnings   []string         // for the metrics sources that cannot be read
	wakeErr          error            // why the orchestrator refuses to start the function
	waitingFor       string           // what a drain or a scale-down waits for, as text for users
	lastPublished    recordInputs
}

// FunctionMetrics are a function's values for metrics.
type FunctionMetrics struct {
	Function                string
	Current, Desired, Ready int
	UnreadySince            time.Time // since when replicas have been wanted but none is ready
	// Scaling is the last autoscaling decision, or nil. TimeAtReplicaMax is the total time for which ReplicaMax has
	// limited the function.
	Scaling          *scale.Decision
	TimeAtReplicaMax time.Duration

	startAllowance time.Duration
	abandonedStart abandonedStart
}

// reconcile makes one pass over all functions and acts on the decisions. It returns the latest time for the
// next pass (zero if there is none), and whether the queue's state should be read again.
func (t *leaderTerm) reconcile(
	ctx context.Context, now time.Time, isFirstPass bool,
) (nextPassAt time.Time, refreshQueueState bool) {
	workloads := t.Workloads.Snapshot()
	scaleDownBlocker := t.scaleDownBlocker(now, workloads)
	functions := t.updateDecisionInputs(now, workloads, scaleDownBlocker)
	t.jobs.addTo(functions)
	t.addWakeGroupInputs(now, workloads, functions)
	evaluator := decide.NewEvaluator(now, functions)
	turns := t.planTurns(now, workloads, evaluator, functions, scaleDownBlocker)
	t.jobs.setTurns(turns)
	metrics := make([]FunctionMetrics, 0, len(functions))
	records := t.syncEnvironments(now) // first, so that the rules for a function's name precede it
	// An operator can ask to keep every function awake. The request first wakes functions after their
	// dependencies, and later regardless of them. A pass is due when it moves to that second stage.
	_, nextPassAt = t.keepAwakeStage(now)
	followerRecords, followersDueAt := t.reconcileFollowers(ctx, now, workloads, functions, scaleDownBlocker)
	records, nextPassAt = append(records, followerRecords...), earliestAfter(nextPassAt, followersDueAt, now)
	for _, input := range functions {
		st, fn := t.states[input.Name], workloads.Functions[input.Name]
		st.turn = turns[input.Name]
		st.decision = evaluator.Decide(input)
		t.recordDecision(now, fn, st)
		t.reportAgentCuts(now, fn, st)
		nextPassAt = earliestAfter(nextPassAt, st.decision.ReevaluateAt, now)
		action := t.advanceDrain(now, fn, st, scaleDownBlocker)
		t.updateWakeLoop(now, fn, st, action)
		if scaleDownBlocker != "" && st.waitingFor == scaleDownBlocker {
			nextPassAt = earliestAfter(nextPassAt, now.Add(scaleDownRecheckInterval), now)
			t.requestMissingLoadReports(now)
		}
		if record := t.updateRecord(fn, st); record != nil {
			records = append(records, record)
		}
		t.recordWakeOrSleep(now, evaluator, st)
		switch action {
		case drain.Publish:
			st.drain.PublishedVersion = st.lastPublished.version
			nextPassAt = earliestAfter(nextPassAt, st.drain.NextStepAt, now)
		case drain.RereadEdgeList:
			// The list of live edges is part of the queue's state.
			refreshQueueState = true
		case drain.Stop:
			t.logUnconfirmedStops(fn, st)
			t.reportCutsOfDependents(now, fn, st)
			t.requestScaleDown(ctx, fn, st)
		case drain.Wait:
			if st.drain != nil {
				nextPassAt = earliestAfter(nextPassAt, st.drain.NextStepAt, now)
			}
			nextPassAt = earliestAfter(nextPassAt, t.planScaleUp(ctx, now, fn, st), now)
			nextPassAt = earliestAfter(nextPassAt, t.stopFrozenIfPaused(ctx, now, fn, st), now)
		}
		nextPassAt = earliestAfter(nextPassAt, t.startIdleChecks(ctx, now, fn, st), now)
		metrics = append(metrics, FunctionMetrics{
			Function:         input.Name,
			Current:          input.DesiredReplicas,
			Desired:          st.decision.Replicas,
			Ready:            input.ReadyReplicas,
			UnreadySince:     input.UnreadySince,
			Scaling:          st.decision.Scaling,
			TimeAtReplicaMax: st.updateTimeAtReplicaMax(now),
			startAllowance:   st.startAllowance(fn),
			abandonedStart:   st.abandonedStart,
		})
	}
	t.requestScaleUps(ctx)
	records = append(records, t.updateRecordsWithoutWorkload(now, workloads)...)
	if record := t.syncServices(now); record != nil {
		records = append(records, record)
	}
	if isFirstPass {
		t.Publisher.MarkComplete()
	}
	if !isFirstPass || len(records) <= maxInitialAnnouncements {
		for _, record := range records {
			t.announceRecord(record)
		}
	}
	t.Controller.metrics.Store(&metrics)
	t.publishedTotals.Store(new(t.totals))
	return nextPassAt, refreshQueueState
}

// recordDecision keeps what later passes need of the function's new decision, and logs what is new in it.
func (t *leaderTerm) recordDecision(now time.Time, f *workload.Function, st *functionState) {
	d := &st.decision
	if d.IsForcedToSleep {
		st.forcedToSleepAt = now
	}
	if d.EndsSleep {
		st.endedSleepID = st.decisionInput.ReplicaOverride.SleepID
	}
	if st.restart.IsRunning() && d.Restart.Status.State == restart.Failed {
		t.Log.Warn("restart failed", "fn", f.Name, "reason", d.Restart.Status.Detail)
	}
	st.restart = d.Restart
	st.trackStarts(now, f)
	st.trackAbandonedStart(now)
	t.logIdleHold(f, st)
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

// updateDecisionInputs gathers the inputs for package decide, sorted by function name, and updates t.states.
// scaleDownBlocker is why nothing may scale down now, or "".
func (t *leaderTerm) updateDecisionInputs(
	now time.Time, workloads *workload.Snapshot, scaleDownBlocker string,
) []*decide.Function {
	loads := t.EdgeLoads.ByFunction()
	listeners := sync.OnceValue(func() []demand.EdgeListeners { return currentListeners(t.EdgeLoads, now) })
	asyncCalls := t.QueueDemand.ByFunction()
	lastWakeAt := t.Waker.LastWakes()
	wakeErrors := t.Waker.WakeErrors()
	inputs := make([]*decide.Function, 0, len(workloads.Functions))
	keepAwakeStage, _ := t.keepAwakeStage(now)
	for name, fn := range workloads.Functions {
		st := t.states[name]
		isNew := st == nil
		if isNew {
			st = &functionState{decisionInput: new(decide.Function)}
			st.inheritOperatorStop(now, t.inheritedStops[name])
			delete(t.inheritedStops, name)
			t.states[name] = st
		}
		load, calls := loads[name], asyncCalls[name]
		st.load = load
		st.portFailures = nil
		if len(fn.Ports) > 0 {
			st.portFailures = portFailures(fn, listeners())
		}
		t.updateSourceWarnings(fn, st)
		st.wakeErr = wakeErrors[name]
		input := st.decisionInput // reused, because new inputs would be half of the scaler's garbage
		wasAsleep := !isNew && input.DesiredReplicas == 0
		wasUnready := !isNew && input.ReadyReplicas == 0
		readySince, unreadySince := input.ReadySince, input.UnreadySince
		*input = decide.Function{
			Name:               name,
			Spec:               fn.Spec.At(now),
			HasInvalidConfig:   len(fn.ConfigErrors) > 0,
			ExternallyManaged:  fn.ExternallyManaged,
			ManagedBy:          fn.ManagedBy,
			ExternalAutoscaler: fn.ExternalAutoscaler,
			StoppedByUser:      fn.StoppedByUser,
			KeptStoppedSince:   fn.KeptStoppedSince(),
			RanToCompletion:    fn.RanToCompletion,
			DesiredReplicas:    st.refreshScale(fn).DesiredReplicas,
			ReadyReplicas:      fn.ReadyReplicas(),
			ExistingReplicas:   fn.ExistingReplicas(),
			SchedulingFailure:  fn.SchedulingFailure(),
			OpenCalls:          openCallsOf(load),
			AsyncCalls:         decide.AsyncCalls(calls),
			LastWakeRequestAt:  lastWakeAt[name],
			ReplicaOverride:    t.queueState.overrides[name],
			DeployedAt:         fn.DeployedAt,
			BusyReason:         fn.BusyReason,
			NeededByDeployment: cmp.Or(fn.NeededByDeployment, t.clientNeed(now, fn, st)),
			SetupError:         cmp.Or(fn.SetupErrors...),
			StayAwakeReason:    fn.StayAwakeReason,
			BlockingReplica:    fn.BlockingReplica(now),
			NoScaleDownReason:  fn.NoScaleDownReason,
			Turn:               &st.turn,
			Restart:            st.restart,
		}
		if o := input.ReplicaOverride; o != nil && o.SleepID != 0 && o.SleepID == st.endedSleepID {
			input.ReplicaOverride = nil
		}
		if st.restart.IsRunning() {
			input.RestartInput = new(st.restartInput(now, fn))
		}
		// Paused means that an operator holds the function at zero replicas. It is unrelated to freezing a
		// container.
		pausedSince, paused := workloads.PausedSince(fn)
		input.Paused = paused
		input.PauseDeadline = st.updatePauseDeadline(paused && input.DesiredReplicas == 0)
		input.StartedWhilePaused = paused && fn.ScaledFromZeroAt.After(pausedSince)
		input.FollowedOverride = st.decision.FollowsOverride()
		input.KeepAwakeStage = keepAwakeStage
		input.IdleStates, input.HeldByIdleCheck = st.refreshIdleStates(fn), st.decision.HeldByIdleCheck
		input.WaitedForDependencies = len(st.decision.DepsBlockingStart) > 0
		input.WasUndoingUserStop = st.decision.UndoesUserStop
		input.WasAsleep = wasAsleep
		input.StartsWhenCalled = fn.StartsWhenCalled
		input.ReadyFor = fn.ReadyFor
		input.FailedFor = fn.FailedFor
		input.NameIsAmbiguous = fn.NameIsAmbiguous
		input.StopsByOrdinal = fn.Kind == "StatefulSet"
		if input.StartedWhilePaused && wasAsleep && input.DesiredReplicas > 0 {
			t.Log.Warn("something started a paused function; stopping it again", "fn", name)
		}
		switch {
		case input.ReadyReplicas > 0 && wasUnready:
			input.ReadySince = now
		case input.ReadyReplicas > 0:
			input.ReadySince = readySince
		case input.DesiredReplicas > 0:
			input.UnreadySince = cmp.Or(unreadySince, now)
		}
		input.StartTimeout = fn.StartTimeout
		input.CallTimeout = callTimeout(fn)
		input.ForcedToSleepAt = st.forcedToSleepAt
		input.AutoscalerInputs = t.prepareScalingInputs(now, st, input, scaleDownBlocker)
		t.updateActivity(now, fn, st, calls)
		inputs = append(inputs, input)
	}
	slices.SortFunc(inputs, func(a, b *decide.Function) int { return strings.Compare(a.Name, b.Name) })
	return inputs
}

// clientNeed returns the function's NeededByClient, unless it has been called since its first replica started.
// Load.LastActiveAt alone would also count a wake, as before a backup.
func (t *leaderTerm) clientNeed(now time.Time, f *workload.Function, st *functionState) string {
	if f.NeededByClient == "" {
		return ""
	}
	counts := t.EdgeLoads.Counts(now, f.Name)
	if count := counts.SyncCalls.Started + counts.AsyncAndEventCalls.Started; count != st.callCount {
		st.callCount = count
		st.lastCalledAt = st.load.LastActiveAt
	}
	for i := range f.Replicas {
		if startedAt := f.Replicas[i].StartedAt; !startedAt.IsZero() && st.lastCalledAt.After(startedAt) {
			return ""
		}
	}
	return f.NeededByClient
}

func openCallsOf(load demand.Load) decide.OpenCalls {
	return decide.OpenCalls{
		InFlight:           load.InFlight,
		Streams:            load.Streams,
		WaitingForReplica:  load.WaitingForReplica,
		AsyncAndEventCalls: load.AsyncAndEventCalls,
		Connections:        load.Connections,
		Standing:           load.Standing,
		Silent:             load.Silent,
		Admitted:           load.Admitted,
		EarlierRequests:    load.EarlierRequests,
		ServedRequests:     load.ServedRequests,
	}
}

// updateActivity sets the times in st.decisionInput from which the idle timeout is counted. The other inputs must be
// complete.
func (t *leaderTerm) updateActivity(now time.Time, fn *workload.Function, st *functionState, calls demand.AsyncCalls) {
	input := st.decisionInput
	_, triggerReplicas := input.HighestTriggerDemand()
	if hasWork := st.load.HasOpenCalls() || calls.Queued+calls.Running+calls.AwaitingCallback > 0 ||
		triggerReplicas > 0; hasWork || st.hadWork {
		// Work that has just ended counts as activity until now.
		st.lastActiveAt = now
		st.hadWork = hasWork
	}
	if input.LastWakeRequestAt.After(st.lastActiveAt) {
		st.lastActiveAt = input.LastWakeRequestAt
	}
	// Observed activity is what the edges report, plus the work, trigger demand and wakes seen above.
	// Known activity also includes the time that is stored in the queue.
	input.LastObservedActivityAt = maxTime(st.load.LastActiveAt, st.lastActiveAt)
	input.LastKnownActivityAt = maxTime(input.LastObservedActivityAt, t.queueState.lastActiveAt[input.Name])
	if fn.CreatedAfterSync || input.LastKnownActivityAt.IsZero() {
		input.DiscoveredOrStartedAt = fn.FirstSeenAt
	}
	input.ScaledFromZeroAt = fn.ScaledFromZeroAt
	// A function that was scaled up, even with kubectl or docker, stays up for at least the
	// idle time. So does one that started while SlimFaas was down.
	input.DiscoveredOrStartedAt = maxTime(input.DiscoveredOrStartedAt, maxTime(fn.ScaledFromZeroAt, fn.StartedUnseenAt))
	input.DiscoveredOrStartedAt = maxTime(input.DiscoveredOrStartedAt, fn.KeptAwakeUntil)
	// Note the time for saving in the queue, so that the next leader can continue the idle timeout. Until
	// the queue's state has been read, activeAt lacks the stored time and may be wrong. Calls can wait for
	// an absent worker, or a paused or stopped function, for days. The next leader sees them in the queue, so their
	// waiting is not saved, and the queue's log stays idle.
	staysDown := input.Paused || !input.KeptStoppedSince.IsZero()
	isStalled := calls.Queued > 0 && (staysDown || (fn.Kind == wire.KindWorker && len(fn.Replicas) == 0))
	activeAt := maxTime(input.LastKnownActivityAt, input.DiscoveredOrStartedAt)
	if !isStalled && !t.queueState.readAt.IsZero() && activeAt.After(t.activityToSave[input.Name]) {
		t.activityToSave[input.Name] = activeAt
	}
}

func maxTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// refreshScale forgets the response to a scale request once the orchestrator's watch has caught up with it. It returns
// the newest known replica count and revision of the function: those of that response, or else those of the watch.
func (st *functionState) refreshScale(f *workload.Function) orchestrator.ScaleResult {
	if st.lastScaleResponse != nil && f.Revision != st.lastScaleResponse.Revision &&
		slices.Contains(st.staleRevisions, f.Revision) {
		return *st.lastScaleResponse
	}
	st.lastScaleResponse = nil
	st.staleRevisions = nil
	return orchestrator.ScaleResult{DesiredReplicas: f.DesiredReplicas, Revision: f.Revision}
}

// recordScaleResponse records the orchestrator's response to a scale request whose precondition was ifRevision.
// That revision and all known earlier ones are now stale. Any other revision in the watch may be newer than
// the response, and takes precedence.
func (st *functionState) recordScaleResponse(ifRevision orchestrator.Revision, response orchestrator.ScaleResult) {
	if st.lastScaleResponse != nil {
		st.staleRevisions = append(st.staleRevisions, st.lastScaleResponse.Revision)
	} else {
		st.staleRevisions = nil
	}
	st.staleRevisions = append(st.staleRevisions, ifRevision)
	st.lastScaleResponse = &response
}
