package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
)

// Explanation gives the reasons for a function's replica count. It is the JSON response of GET
// /explain/{function}.
type Explanation struct {
	Function          string        `json:"Function"`
	Replicas          ReplicaCounts `json:"Replicas"`
	Decision          int           `json:"Decision"` // replicas the function should have
	Reason            string        `json:"Reason"`
	Facts             Facts         `json:"Facts"`
	WhatWouldChangeIt string        `json:"WhatWouldChangeIt"`
	// Restarting is true while the function's replicas are being replaced.
	Restarting bool `json:"Restarting,omitempty"`
	// Pause is set while an operator holds the function at zero replicas.
	Pause *Pause `json:"Pause,omitempty"`
	// ScaledBy names what scales the function instead of SlimFaas, if anything.
	ScaledBy string `json:"ScaledBy,omitempty"`
	// Scaling is set while a function with a Target or triggers is awake, and SlimFaas alone
	// changes the replicas.
	Scaling *Scaling `json:"Scaling,omitempty"`
	// AsyncCalls describes the reduced async concurrency of a function that reported being busy. It is empty
	// if the configured limit applies.
	AsyncCalls string `json:"AsyncCalls,omitempty"`
	// Awaited lists the dependencies, or the drain condition, that the function is waiting for.
	Awaited []string `json:"Awaited"`
	// Port is the port on which replicas are called, and why. It is empty if there is no replica or only one
	// candidate.
	Port string `json:"Port"`
	// NotReady lists up to ten reasons why replicas cannot be made or are not ready, as far as the
	// orchestrator tells, or why edges cannot reach replicas reported as ready.
	NotReady []string `json:"NotReady"`
	Problems []string `json:"Problems"`
	Warnings []string `json:"Warnings"`
	Epoch    uint64   `json:"Epoch"`
	Leader   string   `json:"Leader"`
}

// ReplicaCounts counts a function's replicas. Wanted is the number requested from the orchestrator, and the
// other fields count existing replicas.
type ReplicaCounts struct {
	Wanted   int `json:"Wanted"`
	Ready    int `json:"Ready"`
	Starting int `json:"Starting"`
	Draining int `json:"Draining"`
}

// Facts are the inputs of a decision. Ages are in milliseconds, and nil means never.
type Facts struct {
	InFlight           int       `json:"InFlight"`
	Streams            int       `json:"Streams"`
	Pending            int       `json:"Parked"`
	Deliveries         int       `json:"Deliveries"`
	Queued             uint64    `json:"Queued"`
	Running            uint64    `json:"Running"`
	Awaiting           uint64    `json:"Awaiting"`
	Waiting            uint64    `json:"Waiting"`
	NextAttemptInMs    *int64    `json:"NextTryInMs"`
	ConcurrencyLimit   int       `json:"AtOnce,omitempty"` // the number in AsyncCalls
	LastActiveAgoMs    *int64    `json:"LastActiveAgoMs"`
	IdleTimeoutSeconds int       `json:"IdleTimeoutSeconds"`
	ReplicasMin        int       `json:"ReplicasMin"`
	ReplicasAtStart    int       `json:"ReplicasAtStart"`
	DependsOn          []string  `json:"DependsOn"`
	Override           *Override `json:"Override"`
	LiveEdges          []string  `json:"LiveEdges"`
	// QueueReadAgoMs is the age of the leader's copy of the queue's state.
	QueueReadAgoMs *int64 `json:"QueueReadAgoMs"`
}

// Override is a replica count that an operator has pinned for ForMs more milliseconds.
type Override struct {
	Replicas int   `json:"Replicas"`
	ForMs    int64 `json:"ForMs"`
}

// ErrNotLeading is returned by methods that only the leading scaler can serve.
var ErrNotLeading = errors.New("this scaler does not lead")

// Explain explains a function's replica count; found is false if there is no such function. It rereads the
// queue's state first, so that the result includes an operator's latest override. If the queue is
// unavailable, it uses the last known state.
func (c *Controller) Explain(ctx context.Context, function string) (explanation *Explanation, found bool, err error) {
	if c.Epoch() == 0 {
		return nil, false, ErrNotLeading
	}
	c.Workloads.Recall(function)
	queueCtx, cancel := context.WithTimeout(ctx, queueTimeout/2)
	snapshot := queueSnapshot{began: time.Now()}
	snapshot.response, err = c.Queue.Facts(queueCtx)
	snapshot.ended = time.Now()
	cancel()
	if err != nil {
		snapshot = queueSnapshot{}
	}
	err = c.runInTerm(ctx, snapshot, func(t *term) { explanation, found = t.explain(time.Now(), function) })
	return explanation, found, err
}

func (t *term) explain(now time.Time, name string) (*Explanation, bool) {
	view := t.Workloads.View()
	f, st := view.Functions[name], t.states[name]
	if f == nil || st == nil || st.input == nil {
		return nil, false
	}
	d, input := st.decision, st.input
	e := &Explanation{
		Function: name, Decision: d.Replicas, Reason: d.Reason, WhatWouldChangeIt: d.WhatWouldChangeIt,
		Restarting: st.restart != nil,
		Awaited:    concatNonNil(d.Awaited, d.CallsWaitFor),
		Port:       describePort(f),
		NotReady:   notReadyReasons(f, st.published.obstacles),
		Problems:   concatNonNil(f.Problems),
		Warnings:   concatNonNil(f.Warnings, f.Notes, d.Warnings),
		Epoch:      t.epoch, Leader: t.Name,
		Replicas: countReplicas(f, st), Scaling: st.explainScaling(now), ScaledBy: externalScaler(f),
		Facts: Facts{
			InFlight: input.Open.InFlight, Streams: input.Open.Streams, Pending: input.Open.Pending,
			Deliveries: input.Open.Deliveries,
			Queued:     input.Demand.Queued, Running: input.Demand.Running, Awaiting: input.Demand.Awaiting,
			Waiting:            input.Demand.Waiting,
			IdleTimeoutSeconds: int(f.Spec.IdleTimeout(now) / time.Second),
			ReplicasMin:        f.Spec.ReplicasMin, ReplicasAtStart: f.Spec.ReplicasAtStart,
			DependsOn: concatNonNil(f.Spec.DependsOn), LiveEdges: concatNonNil(t.liveEdgeNames()),
		},
	}
	if slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool { return r.SharedAddress }) {
		e.Warnings = append(e.Warnings, "its pods have the address of their node (hostNetwork), which others have, too: "+
			"so they are no internal callers, and may not call private functions")
	}
	if f.NoScaleDown != "" {
		e.Warnings = append(e.Warnings, f.NoScaleDown)
	}
	if len(st.backlogFull) > 0 {
		e.Warnings = append(e.Warnings, backlogFullAdvice(st.backlogFull))
	}
	if e.ScaledBy != "" && f.Spec.Scale != nil && (f.Spec.Scale.Target != nil || len(f.Spec.Scale.Triggers) > 0) {
		e.Warnings = append(e.Warnings,
			"SlimFaas/Scale has no effect, because something else changes the replicas: "+e.ScaledBy)
	}
	if input.Paused {
		e.Pause = &Pause{Stopped: input.Wanted == 0 && input.Existing == 0}
	}
	slices.Sort(e.Facts.LiveEdges)
	if st.waitingFor != "" {
		e.Awaited = append(e.Awaited, st.waitingFor)
	}
	if !input.Demand.NextAttempt.IsZero() {
		e.Facts.NextAttemptInMs = millisPtr(max(input.Demand.NextAttempt.Sub(now), 0))
	}
	if last := maxTime(input.LastActive, input.Seen); !last.IsZero() {
		e.Facts.LastActiveAgoMs = millisPtr(max(now.Sub(last), 0))
	}
	if at := input.Demand; at.ConcurrencyLimit > 0 {
		e.Facts.ConcurrencyLimit = at.ConcurrencyLimit
		e.AsyncCalls = fmt.Sprintf(
			"%d at once, because it answered %d (busy) %s ago; the number grows again while it answers",
			at.ConcurrencyLimit, at.BusyStatus, max(now.Sub(at.BusyAt), 0).Round(time.Second),
		)
	}
	if !t.queueState.readAt.IsZero() {
		e.Facts.QueueReadAgoMs = millisPtr(now.Sub(t.queueState.readAt))
	}
	if input.Override != nil && now.Before(input.Override.Until) {
		e.Facts.Override = &Override{Replicas: input.Override.Replicas, ForMs: input.Override.Until.Sub(now).Milliseconds()}
	}
	return e, true
}

// concatNonNil concatenates lists. An empty result is [] in JSON, because programs loop over the list.
func concatNonNil(parts ...[]string) []string {
	return append([]string{}, slices.Concat(parts...)...)
}

// backlogFullAdvice returns advice for replicas that get more calls than they can handle at once.
func backlogFullAdvice(replicas []string) string {
	return fmt.Sprintf(`%s: more connections came in the last minute than it takes at once, and calls waited for that: `+
		`write %s: "1", or as many as a replica does at once, and they wait in order`, replicas[0],
		function.AnnotationNumberParallelRequestPerPodSync)
}

func externalScaler(f *workload.Function) string {
	if f.FixedBy == "" && f.Autoscaler != "" {
		return f.Autoscaler + ", while the function is awake"
	}
	return f.FixedBy
}

func describePort(f *workload.Function) string {
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.PortReason != "" && len(r.Ports) > 0 && r.Phase != orchestrator.Gone {
			return fmt.Sprintf("%d (%s)", r.Ports[0], r.PortReason)
		}
	}
	return ""
}

func notReadyReasons(f *workload.Function, obstacles []string) []string {
	const maxReasons = 10
	all := append([]string{}, obstacles...)
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase != orchestrator.Ready && r.Detail != "" && len(all) < maxReasons {
			all = append(all, r.Name+": "+r.Detail)
		}
	}
	return all
}

func countReplicas(f *workload.Function, st *functionState) ReplicaCounts {
	c := ReplicaCounts{Wanted: st.published.wanted}
	for i := range f.Replicas {
		r := &f.Replicas[i]
		switch {
		case r.Phase == orchestrator.Gone:
		case slices.ContainsFunc(st.published.draining, func(v drain.Victim) bool {
			return v.Name == r.Name && v.Instance == r.Instance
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
	if figures := c.metrics.Load(); figures != nil {
		return *figures
	}
	return nil
}

// Totals counts what this process's terms did. For reconcile passes there are the count, the total
// time and the longest time.
type Totals struct {
	Scaled, Drained, Cancelled, Failed uint64
	Passes                             uint64
	TotalPassTime, LongestPass         time.Duration
}

// Totals returns the totals of all terms of this process.
func (c *Controller) Totals() Totals {
	return Totals{
		Scaled: c.counters.scaled.Load(), Drained: c.counters.drained.Load(), Cancelled: c.counters.cancelled.Load(),
		Failed: c.counters.failed.Load(),
		//nolint:gosec // of durations
		Passes: c.counters.passes.Load(), TotalPassTime: time.Duration(c.counters.totalPassNanos.Load()),
		LongestPass: time.Duration(c.counters.longestPassNanos.Load()),
	}
}
