package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/typed"
)

// Explanation gives the reasons for a function's replica count. It is the JSON response of GET
// /explain/{function}.
type Explanation struct {
	Function          string         `json:"Function"`
	Replicas          ReplicaCounts  `json:"Replicas"`
	DecidedReplicas   int            `json:"Decision"` // replicas the function should have
	Reason            string         `json:"Reason"`
	Inputs            DecisionInputs `json:"Facts"`
	WhatWouldChangeIt string         `json:"WhatWouldChangeIt"`
	// Command is the command line of a local process, without secrets. Images are those of the containers.
	Command string   `json:"Command,omitempty"`
	Images  []string `json:"Images,omitempty"`
	// Restarting is true while the function's replicas are being replaced.
	Restarting bool `json:"Restarting,omitempty"`
	// Pause is set while an operator holds the function at zero replicas.
	Pause *Pause `json:"Pause,omitempty"`
	// IdleCheck is set if the function has SlimFaas/IdleCheck.
	IdleCheck *IdleCheckStatus `json:"IdleCheck,omitempty"`
	// ScaledBy names what scales the function instead of SlimFaas, if anything.
	ScaledBy string `json:"ScaledBy,omitempty"`
	// Scaling is set while a function with a scaling target or metric triggers is awake, and SlimFaas alone
	// changes the replicas.
	Scaling *ScalingExplanation `json:"Scaling,omitempty"`
	// AsyncLimitNote describes the reduced async concurrency of a function that reported being busy. It is empty
	// if the configured limit applies.
	AsyncLimitNote string `json:"AsyncCalls,omitempty"`
	// WaitingFor lists the dependencies, or the drain condition, that the function is waiting for.
	WaitingFor []string `json:"Awaited"`
	// DrainTimeoutSeconds is the timeout that an operator has given for the restart or pause in progress.
	DrainTimeoutSeconds *float64 `json:"DrainTimeoutSeconds,omitempty"`
	// Cuts lists the latest work that was ended in order to stop a replica, oldest first.
	Cuts []Cut `json:"Cuts,omitempty"`
	// Port is the port on which replicas are called, and why. It is empty if there is no replica or only one
	// candidate.
	Port string `json:"Port"`
	// Ports are the edge ports that the function has been granted.
	Ports []PortStatus `json:"Ports,omitempty"`
	// NotReadyReasons lists up to ten reasons why replicas cannot be made or are not ready, as far as the
	// orchestrator tells, or why edges cannot reach replicas reported as ready.
	NotReadyReasons []string `json:"NotReady"`
	Problems        []string `json:"Problems"`
	Warnings        []string `json:"Warnings"`
	Epoch           uint64   `json:"Epoch"`
	Leader          string   `json:"Leader"`
}

// ReplicaCounts counts a function's replicas. Requested is the number requested from the orchestrator, and
// the other fields count existing replicas.
type ReplicaCounts struct {
	Requested int `json:"Wanted"`
	Ready     int `json:"Ready"`
	Starting  int `json:"Starting"`
	Draining  int `json:"Draining"`
}

// DecisionInputs are the inputs of a decision. Ages are in milliseconds, and nil means never.
type DecisionInputs struct {
	InFlight           int       `json:"InFlight"`
	Streams            int       `json:"Streams"`
	Connections        int       `json:"Connections,omitempty"` // open TCP connections
	Pending            int       `json:"Parked"`
	Deliveries         int       `json:"Deliveries"`
	Queued             uint64    `json:"Queued"`
	Running            uint64    `json:"Running"`
	AwaitingCallback   uint64    `json:"Awaiting"`
	Delayed            uint64    `json:"Waiting"`
	NextAttemptInMs    *int64    `json:"NextTryInMs"`
	ConcurrencyLimit   int       `json:"AtOnce,omitempty"` // the reduced async limit that AsyncLimitNote describes
	LastActiveAgoMs    *int64    `json:"LastActiveAgoMs"`
	IdleTimeoutSeconds int       `json:"IdleTimeoutSeconds"`
	ReplicasMin        int       `json:"ReplicasMin"`
	ReplicasAtStart    int       `json:"ReplicasAtStart"`
	DependsOn          []string  `json:"DependsOn"`
	WakeGroup          string    `json:"WakeGroup,omitempty"`
	WakeSchedule       string    `json:"WakeSchedule,omitempty"`
	Override           *Override `json:"Override"`
	LiveEdges          []string  `json:"LiveEdges"`
	// QueueReadAgoMs is the age of the leader's copy of the queue's state.
	QueueReadAgoMs *int64 `json:"QueueReadAgoMs"`
}

// Override is a replica count that an operator has pinned for RemainingMs more milliseconds.
type Override struct {
	Replicas    int   `json:"Replicas"`
	RemainingMs int64 `json:"ForMs"`
}

// ErrNotLeading is returned by methods that only the leading scaler can serve.
var ErrNotLeading = errors.New("this scaler is not the leader")

// Explain explains a function's replica count; found is false if there is no such function. It rereads the
// queue's state first, so that the result includes an operator's latest override. If the queue is
// unavailable, it uses the last known state.
func (c *Controller) Explain(ctx context.Context, function string) (explanation *Explanation, found bool, err error) {
	if c.Epoch() == 0 {
		return nil, false, ErrNotLeading
	}
	c.Workloads.IncludeDisconnected(function)
	queueCtx, cancel := context.WithTimeout(ctx, queueTimeout/2)
	snapshot := queueSnapshot{readStartedAt: time.Now()}
	snapshot.response, err = c.Queue.Facts(queueCtx)
	snapshot.readEndedAt = time.Now()
	cancel()
	if err != nil {
		snapshot = queueSnapshot{}
	}
	err = c.runAsLeader(ctx, snapshot, func(t *leaderTerm) { explanation, found = t.explain(time.Now(), function) })
	return explanation, found, err
}

func (t *leaderTerm) explain(now time.Time, name string) (*Explanation, bool) {
	workloads := t.Workloads.Snapshot()
	f, st := workloads.Functions[name], t.states[name]
	if f == nil || st == nil || st.decisionInput == nil {
		return nil, false
	}
	d, input := st.decision, st.decisionInput
	e := &Explanation{
		Function: name, DecidedReplicas: d.Replicas, Reason: d.Reason, WhatWouldChangeIt: st.describeNext(f),
		Command: f.Command, Images: f.Images,
		Restarting:      st.restart != nil,
		WaitingFor:      concatNonNil(d.DepsBlockingStart, d.DepsBlockingCalls),
		Port:            describePort(f),
		NotReadyReasons: notReadyReasons(f, st.lastPublished.unavailableReasons),
		Problems:        concatNonNil(f.ConfigErrors),
		Warnings:        concatNonNil(f.Warnings, f.DriverWarnings, d.Warnings),
		Epoch:           t.epoch, Leader: t.Name,
		Replicas: countReplicas(f, st), Scaling: st.explainScaling(now), ScaledBy: externalScaler(f),
		Inputs: DecisionInputs{
			InFlight: input.OpenCalls.InFlight, Streams: input.OpenCalls.Streams, Pending: input.OpenCalls.WaitingForReplica,
			Deliveries: input.OpenCalls.AsyncAndEventCalls, Connections: input.OpenCalls.Connections,
			Queued: input.AsyncCalls.Queued, Running: input.AsyncCalls.Running,
			AwaitingCallback:   input.AsyncCalls.AwaitingCallback,
			Delayed:            input.AsyncCalls.Delayed - input.AsyncCalls.HeldBack,
			IdleTimeoutSeconds: int(f.Spec.IdleTimeout(now) / time.Second),
			ReplicasMin:        f.Spec.ReplicasMin, ReplicasAtStart: f.Spec.ReplicasAtStart,
			DependsOn: concatNonNil(f.Spec.DependsOn), LiveEdges: concatNonNil(t.liveEdgeNames()),
			WakeGroup: f.Spec.WakeGroup, WakeSchedule: describeWakeSchedule(f.Spec.Schedule),
		},
	}
	if slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool { return r.HasSharedAddress }) {
		e.Warnings = append(e.Warnings, "its pods share their node's address (hostNetwork), "+
			"so they are treated as external callers and cannot call private functions")
	}
	t.explainPorts(e, now, f)
	e.IdleCheck, e.Warnings = st.explainIdleCheck(f), append(e.Warnings, t.idleCheckWarnings(f)...)
	if f.NoScaleDownReason != "" {
		e.Warnings = append(e.Warnings, f.NoScaleDownReason)
	}
	if len(st.backlogFullReplicas) > 0 {
		e.Warnings = append(e.Warnings, backlogFullAdvice(st.backlogFullReplicas))
	}
	if e.ScaledBy != "" && f.Spec.Scale != nil && (f.Spec.Scale.Target != nil || len(f.Spec.Scale.Triggers) > 0) {
		e.Warnings = append(e.Warnings,
			"SlimFaas/Scale has no effect, because something else scales this function: "+e.ScaledBy)
	}
	if input.Paused {
		e.Pause = &Pause{Stopped: input.RequestedReplicas == 0 && !f.HasProcess() && !f.HasFrozenReplica}
	}
	slices.Sort(e.Inputs.LiveEdges)
	if st.waitingFor != "" {
		e.WaitingFor = append(e.WaitingFor, st.waitingFor)
	}
	st.explainOperatorWait(e)
	e.Cuts = st.cuts.explain(now)
	if !input.AsyncCalls.NextAttemptAt.IsZero() {
		e.Inputs.NextAttemptInMs = millisPtr(max(input.AsyncCalls.NextAttemptAt.Sub(now), 0))
	}
	if lastActiveAt := maxTime(input.LastKnownActivityAt, input.DiscoveredOrStartedAt); !lastActiveAt.IsZero() {
		e.Inputs.LastActiveAgoMs = millisPtr(max(now.Sub(lastActiveAt), 0))
	}
	if async := input.AsyncCalls; async.ConcurrencyLimit > 0 {
		e.Inputs.ConcurrencyLimit = async.ConcurrencyLimit
		e.AsyncLimitNote = fmt.Sprintf(
			"limited to %d at a time, because the function responded with %d (busy) %s ago; "+
				"the limit rises again as calls succeed",
			async.ConcurrencyLimit, async.BusyStatus, typed.FormatDuration(max(now.Sub(async.BusyAt), 0).Round(time.Second)),
		)
	}
	if !t.queueState.readAt.IsZero() {
		e.Inputs.QueueReadAgoMs = millisPtr(now.Sub(t.queueState.readAt))
	}
	if input.ReplicaOverride != nil && now.Before(input.ReplicaOverride.ExpiresAt) {
		e.Inputs.Override = &Override{
			Replicas: input.ReplicaOverride.Replicas, RemainingMs: input.ReplicaOverride.ExpiresAt.Sub(now).Milliseconds(),
		}
	}
	return e, true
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
		if r.Phase != orchestrator.Ready && r.NotReadyReason != "" && len(reasons) < maxReasons {
			reasons = append(reasons, r.Name+": "+r.NotReadyReason)
		}
	}
	return reasons
}

func countReplicas(f *workload.Function, st *functionState) ReplicaCounts {
	c := ReplicaCounts{Requested: st.lastPublished.requestedReplicas}
	for i := range f.Replicas {
		r := &f.Replicas[i]
		switch {
		case r.Phase == orchestrator.TerminatingOrFailed:
		case slices.ContainsFunc(st.lastPublished.draining, func(v drain.Victim) bool {
			return v.Name == r.Name && v.Instance == r.IncarnationID
		}):
			c.Draining++
		case r.Phase == orchestrator.Ready:
			c.Ready++
		default:
			c.Starting++
		}
	}
	return c
}

func millisPtr(d time.Duration) *int64 {
	ms := d.Milliseconds()
	return &ms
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
	return Totals{
		ScaleRequests: c.counters.scaleRequests.Load(), CompletedDrains: c.counters.completedDrains.Load(),
		CancelledDrains: c.counters.cancelledDrains.Load(),
		FailedRequests:  c.counters.failedRequests.Load(),
		Passes:          c.counters.passes.Load(), TotalPassTime: time.Duration(c.counters.totalPassNanos.Load()),
		LongestPass: time.Duration(c.counters.longestPassNanos.Load()),
	}
}

// describeNext says what would change the decision. No call wakes a function that edges cannot reach.
func (st *functionState) describeNext(f *workload.Function) string {
	if f.UnreachableReason != "" && st.decision.Reason == function.ReasonAsleep {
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
