package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// ErrNotLeading is returned by methods that only the leading scaler can serve.
var ErrNotLeading = errors.New("this scaler is not the leader")

// Explain explains a function's replica count; found is false if there is no such function. It rereads the
// queue's state first, so that the result includes an operator's latest override. If the queue is
// unavailable, it uses the last known state.
func (c *Controller) Explain(
	ctx context.Context, function string,
) (explanation *statusview.Explanation, found bool, err error) {
	if c.Epoch() == 0 {
		return nil, false, ErrNotLeading
	}
	c.Workloads.IncludeDisconnected(function)
	queueCtx, cancel := context.WithTimeout(ctx, queueTimeout/2)
	snapshot := queueSnapshot{readStartedAt: time.Now()}
	snapshot.response, err = c.Queue.CoordinationState(queueCtx)
	snapshot.readEndedAt = time.Now()
	cancel()
	if err != nil {
		snapshot = queueSnapshot{}
	}
	err = c.runAsLeader(ctx, snapshot, func(t *leaderTerm) { explanation, found = t.explain(time.Now(), function) })
	return explanation, found, err
}

func (t *leaderTerm) explain(now time.Time, name string) (*statusview.Explanation, bool) {
	workloads := t.Workloads.Snapshot()
	f, st := workloads.Functions[name], t.states[name]
	if f == nil || st == nil {
		return nil, false
	}
	d, input := st.decision, st.decisionInput
	e := &statusview.Explanation{
		Function:          name,
		DecidedReplicas:   d.Replicas,
		Reason:            d.Reason,
		WhatWouldChangeIt: st.describeNext(f),
		Command:           f.Command,
		Images:            f.Images,
		Origins:           f.Origins,
		Restarting:        st.restart.IsReplacing(),
		WaitingFor:        concatNonNil(d.DepsBlockingStart, d.DepsBlockingCalls, st.describeGroupWait()),
		Port:              describePort(f),
		NotReadyReasons:   notReadyReasons(f, st.lastPublished.unavailableReasons),
		Problems:          concatNonNil(f.ConfigErrors),
		Warnings:          concatNonNil(f.Warnings, f.DriverWarnings, d.Warnings, st.sourceWarnings),
		Epoch:             t.epoch,
		Leader:            t.Name,
		Replicas:          countReplicas(f, st),
		Scaling:           st.explainScaling(now),
		ScaledBy:          externalScaler(f),
		Inputs:            t.explainInputs(now, f, input),
	}
	if slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool { return r.HasSharedAddress }) {
		e.Warnings = append(e.Warnings, "its pods share their node's address (hostNetwork), "+
			"so they are treated as external callers and cannot call private functions")
	}
	e.ReasonCode = d.Code
	if f.DesiredReplicas > 0 {
		e.WaitingFor = append(e.WaitingFor, st.awaitedFollowers...)
	}
	e.LastFailedStart = st.starts.lastFailure.View()
	e.LastWake = st.wakes.explain(now)
	t.explainPorts(e, now, f)
	e.IdleCheck, e.Warnings = st.explainIdleCheck(f), append(e.Warnings, t.idleCheckWarnings(f)...)
	if d.Code == function.CodeSleepRequested {
		e.AwakeReason = d.AwakeReason
	}
	if f.NoScaleDownReason != "" {
		e.Warnings = append(e.Warnings, f.NoScaleDownReason)
	}
	if len(st.load.BacklogFullReplicas) > 0 {
		e.Warnings = append(e.Warnings, backlogFullAdvice(st.load.BacklogFullReplicas))
	}
	if e.ScaledBy != "" && f.Spec.Scale != nil && (f.Spec.Scale.Target != nil || len(f.Spec.Scale.Triggers) > 0) {
		e.Warnings = append(e.Warnings,
			"SlimFaas/Scale has no effect, because something else scales this function: "+e.ScaledBy)
	}
	if input.Paused {
		e.Pause = &statusview.Pause{Stopped: input.DesiredReplicas == 0 && !f.HasProcess() && !f.HasFrozenReplica}
	}
	if st.waitingFor != "" {
		e.WaitingFor = append(e.WaitingFor, st.waitingFor)
		e.AwaitsOpenCalls = st.drain != nil && st.drain.AwaitsOpenCalls
	}
	if st.stopErr != nil {
		e.WaitingFor = append(e.WaitingFor, "a scale-down that keeps being retried: "+st.stopErr.Error())
	}
	st.explainOperatorWait(e)
	e.Restart = explainRestart(st.restart)
	e.Cuts = st.cuts.explain(now)
	if async := input.AsyncCalls; async.ConcurrencyLimit > 0 {
		e.Inputs.ConcurrencyLimit = async.ConcurrencyLimit
		e.AsyncLimitNote = fmt.Sprintf(
			"limited to %d at a time, because the function responded with %d (busy) %s ago; "+
				"the limit rises again as calls succeed",
			async.ConcurrencyLimit, async.BusyStatus, userinput.FormatDuration(max(now.Sub(async.BusyAt), 0).Round(time.Second)),
		)
	}
	return e, true
}

// explainInputs describes what the last decision for f was based on.
func (t *leaderTerm) explainInputs(
	now time.Time, f *workload.Function, input *decide.Function,
) statusview.DecisionInputs {
	inputs := statusview.DecisionInputs{
		InFlight:            input.OpenCalls.InFlight,
		Streams:             input.OpenCalls.Streams,
		Pending:             input.OpenCalls.WaitingForReplica,
		Deliveries:          input.OpenCalls.AsyncAndEventCalls,
		Connections:         input.OpenCalls.Connections,
		Queued:              input.AsyncCalls.Queued,
		Running:             input.AsyncCalls.Running,
		AwaitingCallback:    input.AsyncCalls.AwaitingCallback,
		Delayed:             input.AsyncCalls.Delayed - input.AsyncCalls.HeldBack,
		IdleTimeoutSeconds:  int(f.Spec.IdleTimeout(now) / time.Second),
		ReplicasMin:         input.Spec.ReplicasMin,
		ReplicasAtStart:     input.Spec.ReplicasAtStart,
		DependsOn:           concatNonNil(f.Spec.DependsOn),
		LiveEdges:           concatNonNil(t.liveEdgeNames()),
		RememberedDependsOn: f.RememberedDependsOn,
		WakeGroup:           f.Spec.WakeGroup,
		WakeSchedule:        describeWakeSchedule(f.Spec.Schedule),
	}
	slices.Sort(inputs.LiveEdges)
	if !input.AsyncCalls.NextAttemptAt.IsZero() {
		inputs.NextAttemptInMs = new(max(input.AsyncCalls.NextAttemptAt.Sub(now), 0).Milliseconds())
	}
	if lastActiveAt := maxTime(input.LastKnownActivityAt, input.DiscoveredOrStartedAt); !lastActiveAt.IsZero() {
		inputs.LastActiveAgoMs = new(max(now.Sub(lastActiveAt), 0).Milliseconds())
	}
	if !t.queueState.readAt.IsZero() {
		inputs.QueueReadAgoMs = new(now.Sub(t.queueState.readAt).Milliseconds())
	}
	if input.ReplicaOverride != nil && now.Before(input.ReplicaOverride.ExpiresAt) {
		inputs.Override = &statusview.Override{
			Replicas:    input.ReplicaOverride.Replicas,
			RemainingMs: input.ReplicaOverride.ExpiresAt.Sub(now).Milliseconds(),
		}
	}
	return inputs
}

// concatNonNil concatenates lists and never returns nil, so that an empty result is [] rather than null in
// JSON.
func concatNonNil(parts ...[]string) []string {
	return append([]string{}, slices.Concat(parts...)...)
}

// backlogFullAdvice returns advice for replicas that get more calls than they can handle at once.
func backlogFullAdvice(replicas []string) string {
	return fmt.Sprintf("%s could not accept connections fast enough in the last minute, which delayed calls: "+
		`set %s to the number of requests a replica handles at a time (such as "1"), so that calls wait in order`,
		replicas[0],
		function.AnnotationNumberParallelRequestPerPodSync)
}

func externalScaler(f *workload.Function) string {
	if f.ManagedBy == "" && f.ExternalAutoscaler != "" {
		return f.ExternalAutoscaler + ", while the function is awake"
	}
	return f.ManagedBy
}

func describePort(f *workload.Function) string {
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.PortReason != "" && len(r.Ports) > 0 && r.Phase != orchestrator.TerminatingOrFailed {
			return fmt.Sprintf("%d (%s)", r.Ports[0], r.PortReason)
		}
	}
	return ""
}

func notReadyReasons(f *workload.Function, unavailableReasons []string) []string {
	const maxReasons = 10
	reasons := append([]string{}, unavailableReasons...)
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase != orchestrator.Ready && r.Detail != "" && len(reasons) < maxReasons {
			reasons = append(reasons, r.Name+": "+r.Detail)
		}
	}
	return reasons
}

func countReplicas(f *workload.Function, st *functionState) statusview.ReplicaCounts {
	c := statusview.ReplicaCounts{Requested: st.lastPublished.requestedReplicas}
	for i := range f.Replicas {
		r := &f.Replicas[i]
		switch {
		case r.Phase == orchestrator.TerminatingOrFailed:
		case slices.Contains(st.lastPublished.draining, victimOf(r)):
			c.Draining++
		case r.Phase == orchestrator.Ready:
			c.Ready++
		default:
			c.Starting++
		}
	}
	return c
}

// FunctionMetrics returns the metrics of every function, or nil if this scaler does not lead.
func (c *Controller) FunctionMetrics() []FunctionMetrics {
	if metrics := c.metrics.Load(); metrics != nil {
		return *metrics
	}
	return nil
}

// Totals counts what this process has done as the leader. Passes, TotalPassTime and LongestPass describe its
// reconcile passes.
type Totals struct {
	ScaleRequests, CompletedDrains, CancelledDrains, FailedRequests uint64
	Passes                                                          uint64
	TotalPassTime, LongestPass                                      time.Duration
}

// Totals returns the totals of all terms of this process.
func (c *Controller) Totals() Totals {
	return *cmp.Or(c.publishedTotals.Load(), &Totals{})
}

// describeNext says what would change the decision. No call wakes a function that edges cannot reach.
func (st *functionState) describeNext(f *workload.Function) string {
	if f.WhyUnreachable() != "" && st.decision.Code == function.CodeAsleep {
		return "wakes with a function that depends on it, a wake request or a scheduled wake-up"
	}
	return st.decision.WhatWouldChangeIt
}

// describeWakeSchedule returns a text such as "08:00 on Sat, Sun (UTC)", or "" if the schedule has no wake-up.
func describeWakeSchedule(schedule function.Schedule) string {
	rules := schedule.Default
	if len(rules.WakeUp) == 0 {
		return ""
	}
	days := cmp.Or(strings.Join(rules.Days, ", "), "all days")
	return fmt.Sprintf("%s on %s (%s)", strings.Join(rules.WakeUp, ", "), days, schedule.TimeZoneID)
}
