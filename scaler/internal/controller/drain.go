package controller

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/util/timescale"
)

// advanceDrain starts, advances or cancels a drain: the wait for open calls to end on the victims, the
// replicas that are to be stopped. It returns what to do next. A non-empty scaleDownBlocker is the reason why
// nothing may scale down now.
func (t *leaderTerm) advanceDrain(
	now time.Time, f *workload.Function, st *functionState, scaleDownBlocker string,
) drain.Action {
	currentScale := st.refreshScale(f)
	st.pruneStoppingReplicas(now, f, currentScale)
	st.waitingFor = ""
	if st.drain == nil {
		st.stopErr = nil
	}
	if st.scaleRequestInFlight {
		return drain.Wait
	}
	if st.scaleOutcomeUnknown {
		if currentScale.Revision == st.unansweredRevision {
			st.waitingFor = "a response from the orchestrator"
			return drain.Wait
		}
		st.assumeVictimsStopped(now) // the workload has changed since the unanswered request
	}
	if st.decision.Kind == decide.Unmanaged {
		t.setDrain(f, st, nil)
		return drain.Wait
	}
	var meanCallDuration time.Duration
	if st.scalingHistory != nil {
		meanCallDuration = st.scalingHistory.MeanCallDuration()
	}
	oldClones := st.oldClonesToStop(f)
	candidates := t.drainCandidates(now, f, st, currentScale, oldClones)
	reason, target, current := st.decision.StopReason(), st.decision.Replicas, currentScale.DesiredReplicas+len(oldClones)
	limits := t.drainLimits(reason, st.operatorTimeout)
	if len(oldClones) > 0 && st.decision.Replicas >= currentScale.DesiredReplicas { // nothing else stops
		reason, target, current = drain.RollingRestart, len(candidates)-len(oldClones), len(candidates)
		limits = t.drainLimits(reason, nil)
	}
	if st.turn.Holder != "" && reason == drain.GroupSwitch { // serving would prolong its overlap with the holder
		limits.Serves = false
	}
	// A restart with a timeout must not let in calls that it would cut. It holds them through the short wait of a new
	// leader. Other blockers can last, so the replicas go on serving, and the timeout waits too.
	isTimedRestart := st.restart.IsActive() && st.operatorTimeout != nil
	beginsWhileBlocked := isTimedRestart && t.isInNewLeaderDelay(now)
	if isTimedRestart && !beginsWhileBlocked && st.drain == nil && scaleDownBlocker != "" {
		st.operatorTimeout.blockedAt = now
	}
	next, action, waitingFor := drain.Step(st.drain, drain.Input{
		Now:                   now,
		TargetReplicas:        target,
		DesiredReplicas:       current,
		Replicas:              candidates,
		StopsByOrdinal:        f.Kind == "StatefulSet",
		StopsUnreadyFirst:     f.StopsUnreadyFirst,
		NeedsIdleCheck:        st.awaitsIdleChecks(),
		AwaitsCallbacks:       st.awaitsCallbacks(reason),
		AwaitsDependents:      st.turn.AwaitsDependents && reason == drain.GroupSwitch,
		StopAllAtOnce:         st.decision.StopsAllAtOnce(),
		ScaleDownBlocker:      scaleDownBlocker,
		Limits:                limits,
		LimitsStartAt:         st.limitsStartAt(reason),
		BeginsWhileBlocked:    beginsWhileBlocked,
		MeanCallDuration:      meanCallDuration,
		HasSessions:           f.Spec.SessionAffinity != "",
		HasUnansweredRequests: st.decisionInput.HasUnansweredRequests(),
		CallTimeout:           st.decisionInput.CallTimeout,
		LiveEdges:             t.liveEdgeNames(),
		EdgeReport:            t.drainReportLookup(f.Name),
		EdgesReadAt:           t.queueState.readAt,
		DeliversEvents:        f.Spec.SubscribesEveryReplica() && reason.DeliversEvents(),
		RecordVersion:         st.lastPublished.version,
	})
	t.setDrain(f, st, next)
	st.waitingFor = waitingFor
	t.reportCuts(now, f, st, reason)
	if action == drain.Stop && now.Before(st.retryAt) {
		return drain.Wait
	}
	return action
}

// setDrain replaces the function's drain, and logs if that begins or cancels one.
func (t *leaderTerm) setDrain(f *workload.Function, st *functionState, next *drain.Drain) {
	switch {
	case st.drain == nil && next != nil:
		t.Log.Info("draining", "fn", f.Name, "to", st.decision.Replicas, "victims", next.Victims,
			"reason", st.decision.Reason)
	case st.drain != nil && next == nil:
		t.totals.CancelledDrains++
		t.Log.Info("drain cancelled", "fn", f.Name, "reason", st.decision.Reason)
	}
	st.drain = next
}

func victimOf(r *orchestrator.Replica) drain.Victim {
	return drain.Victim{Name: r.Name, Instance: r.Instance}
}

// drainLimits returns how long work may delay a stop. operator may be nil.
func (t *leaderTerm) drainLimits(reason drain.Reason, operator *operatorTimeout) drain.Limits {
	timeouts := t.DrainTimeouts
	if !timeouts.IdleIsExplicit && !timeouts.ManualIsExplicit {
		timeouts.Idle = timescale.Of(timeouts.Idle)
		timeouts.Manual = timescale.Of(timeouts.Manual)
	}
	if operator != nil {
		timeouts.Operator = &operator.timeout
	}
	return drain.LimitsFor(reason, timeouts)
}

// callTimeout returns how long the edges hold back a call to the function before it fails.
func callTimeout(f *workload.Function) time.Duration {
	timeout := time.Duration(f.Spec.Configuration.DefaultSync.HttpTimeout) * time.Second
	if f.Spec.HasExplicitSyncTimeout() {
		return timeout
	}
	return timescale.Of(timeout)
}

// awaitsCallbacks reports whether the drain must wait for all of the function's async calls that await their callback.
func (st *functionState) awaitsCallbacks(reason drain.Reason) bool {
	stopsAll := reason == drain.Restart || reason == drain.Pause
	return st.turn.AwaitsCallbacks || (stopsAll && st.decisionInput.AsyncCalls.OwedCallbacks() > 0)
}

// replicasAwaitingCallbacks returns the replicas that may have accepted an async call with 202. An edge sees that
// response before the queue does, which counts the call as running until then.
func (t *leaderTerm) replicasAwaitingCallbacks(f *decide.Function) []string {
	if f.AsyncCalls.OwedCallbacks() == 0 && int(f.AsyncCalls.Running) <= f.OpenCalls.AsyncAndEventCalls {
		return nil
	}
	return t.QueueDemand.WorkingReplicas(f.Name)
}

// drainOrders returns the orders of the replicas that have any.
func (st *functionState) drainOrders(f *workload.Function) (byReplica map[drain.Victim]drain.Orders) {
	hold := drain.Hold{
		ByPause:               st.decisionInput.Paused && st.decision.BlockingPausedFunction != "",
		ByGroup:               st.turn.Hold.IsActive,
		HasEarlierWork:        decide.HasEarlierWork(st.decisionInput),
		GroupHasEarlierWork:   st.turn.Hold.HasEarlierWork,
		HasUnansweredRequests: st.decisionInput.HasUnansweredRequests(),
		Serves:                st.turn.Hold.Serves && len(st.decision.DepsBlockingCalls) == 0,
	}
	for i := range f.Replicas {
		r := &f.Replicas[i]
		id := victimOf(r)
		hold.IsReady = r.Phase == orchestrator.Ready && !slices.Contains(st.stoppingReplicas, id)
		hold.ByAgent = r.AwaitsDisconnect && r.WasReady
		if orders := st.drain.OrdersFor(id, hold); orders != (drain.Orders{}) {
			if byReplica == nil {
				byReplica = map[drain.Victim]drain.Orders{}
			}
			byReplica[id] = orders
		}
	}
	return byReplica
}

// yieldsGroup reports whether a switch in an exclusive group, and no other stop, waits for the function's work.
func (st *functionState) yieldsGroup() bool {
	if st.drain != nil {
		return st.decision.Kind == decide.GroupSwitch || (st.decision.Kind == decide.NoChange && st.turn.Yields())
	}
	return st.turn.Hold.IsActive
}

// longestDrain returns how long requests may delay the function's stop. It is zero without a stop or a limit.
func (t *leaderTerm) longestDrain(st *functionState) time.Duration {
	if st.drain == nil && !st.turn.Yields() {
		return 0
	}
	limits := t.drainLimits(st.decision.StopReason(), st.operatorTimeout)
	return limits.Requests.Timeout + limits.Admitted
}

// oldClonesToStop returns the clones of earlier releases that are no longer needed, because a replica of the new
// release is ready or the function goes to sleep. One that has never been ready is not needed while another serves.
func (st *functionState) oldClonesToStop(f *workload.Function) (victims []drain.Victim) {
	var isServed, isNewReady bool
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.Phase == orchestrator.Ready && !slices.Contains(st.stoppingReplicas, victimOf(r)) {
			isServed = true
			isNewReady = isNewReady || !r.IsOldClone
		}
	}
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if !r.IsOldClone || r.Phase == orchestrator.TerminatingOrFailed || slices.Contains(st.stoppingReplicas, victimOf(r)) {
			continue
		}
		if isNewReady || st.decision.Replicas == 0 || (isServed && !r.WasReady) {
			victims = append(victims, victimOf(r))
		}
	}
	return victims
}

// countOldClones returns how many of the victims are old clones.
func countOldClones(f *workload.Function, victims []drain.Victim) (count int) {
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.IsOldClone && slices.Contains(victims, victimOf(r)) {
			count++
		}
	}
	return count
}

// drainCandidates returns the replicas that exist and were not asked to stop. Of the old clones, it has only oldClones,
// which are chosen first. The list is needed only if something is to stop, and is nil otherwise.
func (t *leaderTerm) drainCandidates(
	now time.Time, f *workload.Function, st *functionState, currentScale orchestrator.ScaleResult,
	oldClones []drain.Victim,
) []drain.Replica {
	if st.decision.Replicas >= currentScale.DesiredReplicas && len(oldClones) == 0 {
		return nil
	}
	openCalls := t.EdgeLoads.OpenCallsByReplica(f.Name)
	awaitingCallbacks := t.replicasAwaitingCallbacks(st.decisionInput)
	for _, name := range awaitingCallbacks {
		openCalls[name] = max(openCalls[name], 1)
	}
	candidates := make([]drain.Replica, 0, len(f.Replicas))
	for i := range f.Replicas {
		r := &f.Replicas[i]
		victim := victimOf(r)
		if r.Phase == orchestrator.TerminatingOrFailed || slices.Contains(st.stoppingReplicas, victim) {
			continue
		}
		if r.IsOldClone && !slices.Contains(oldClones, victim) {
			continue
		}
		candidates = append(candidates, drain.Replica{
			Victim:          victim,
			Routable:        publisher.IsRoutable(r),
			OpenCalls:       openCalls[r.Name],
			IsReady:         r.Phase == orchestrator.Ready,
			IsBeingReplaced: r.IsOldClone || st.restart.Replaces(victim),
			AwaitsCallbacks: slices.Contains(awaitingCallbacks, r.Name),
			MayBeWorking:    st.mayBeWorking(now, victim),
			IdlePassedAt:    st.idlePassedAt(now, victim),
		})
	}
	return candidates
}

func (t *leaderTerm) liveEdgeNames() []string {
	names := make([]string, 0, len(t.queueState.liveEdges))
	for _, edge := range t.queueState.liveEdges {
		names = append(names, edge.Name)
	}
	return names
}

// drainReportLookup returns a function that looks up what an edge has reported about a victim.
func (t *leaderTerm) drainReportLookup(function string) func(edge string, victim drain.Victim) drain.Report {
	return func(edge string, victim drain.Victim) drain.Report {
		i := slices.IndexFunc(t.queueState.liveEdges, func(e demand.Edge) bool { return e.Name == edge })
		if i < 0 {
			return drain.Report{}
		}
		report := t.EdgeLoads.DrainReport(t.queueState.liveEdges[i], function, victim.Name)
		return drain.Report{
			Version:           drain.Version{Epoch: report.GetVersion().GetEpoch(), Seq: report.GetVersion().GetSeq()},
			OpenCalls:         demand.OpenCallsWithoutEvents(report),
			Connections:       int(report.GetConnections()),
			Admitted:          int(report.GetAdmitted()),
			Served:            int(report.GetServed()),
			ServedConnections: int(report.GetServedConnections()),
			Expired:           int(report.GetExpired()),
			ClosedSilent:      int(report.GetClosedSilent()),
			Events:            int(report.GetEvents()),
			EarlierEvents:     int(report.GetEarlierEvents()),
			ServedEvents:      int(report.GetServedEvents()),
			HasTakenEvent:     report.GetHasTakenEvent(),
			HasReported:       report != nil,
		}
	}
}

// pruneStoppingReplicas removes from st.stoppingReplicas the replicas that are gone, and those that the
// orchestrator has kept after all.
func (st *functionState) pruneStoppingReplicas(
	now time.Time, f *workload.Function, currentScale orchestrator.ScaleResult,
) {
	if len(st.stoppingReplicas) == 0 {
		return
	}
	const stopGracePeriod = 3 * time.Second // the orchestrator may take a moment to start stopping a victim
	var stillRunning []drain.Victim
	existingCount := 0
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase == orchestrator.TerminatingOrFailed {
			continue
		}
		existingCount++
		if victim := victimOf(r); slices.Contains(st.stoppingReplicas, victim) {
			stillRunning = append(stillRunning, victim)
		}
	}
	if st.lastScaleResponse == nil && !st.scaleRequestInFlight && !st.scaleOutcomeUnknown {
		if surplus := max(existingCount-currentScale.DesiredReplicas, 0); surplus < len(stillRunning) &&
			now.Sub(st.stoppingSince) > stopGracePeriod {
			stillRunning = stillRunning[:surplus]
		}
		st.stoppingReplicas = stillRunning
	}
}

// assumeVictimsStopped clears scaleOutcomeUnknown by assuming that the last scale request took effect.
func (st *functionState) assumeVictimsStopped(now time.Time) {
	st.scaleOutcomeUnknown = false
	if st.drain != nil {
		st.stoppingReplicas = append(st.stoppingReplicas, st.drain.Stoppable...)
		st.stoppingSince = now
		st.drain = st.drain.WithoutStoppable()
	}
}
