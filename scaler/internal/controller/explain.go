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

// Explanation gives the reasons for a function's replica count. The JSON form is what `GET
// /explain/{function}` answers.
type Explanation struct {
	Function          string `json:"Function"`
	Replicas          Counts `json:"Replicas"`
	Decision          int    `json:"Decision"` // replicas the function should have
	Reason            string `json:"Reason"`
	Facts             Facts  `json:"Facts"`
	WhatWouldChangeIt string `json:"WhatWouldChangeIt"`
	// Restarting is true while the function's replicas are being replaced.
	Restarting bool `json:"Restarting,omitempty"`
	// Pause is set while an operator holds the function at zero replicas.
	Pause *Pause `json:"Pause,omitempty"`
	// ScaledBy names what changes the replicas instead of SlimFaas; empty: nothing does.
	ScaledBy string `json:"ScaledBy,omitempty"`
	// Scaling is set while a function with a Target or triggers is awake, and SlimFaas alone
	// changes the replicas.
	Scaling *Scaling `json:"Scaling,omitempty"`
	// AsyncCalls says how many async calls a busy function gets at once, and why; empty: as many as
	// configured.
	AsyncCalls string   `json:"AsyncCalls,omitempty"`
	Awaited    []string `json:"Awaited"`
	// Port is the port on which replicas are called, and why; empty: there is no replica, or
	// nothing to choose.
	Port string `json:"Port"`
	// NotReady lists up to ten reasons why replicas cannot be made or are not ready, as far as the
	// orchestrator tells, or why edges cannot reach replicas reported as ready.
	NotReady []string `json:"NotReady"`
	Problems []string `json:"Problems"`
	Warnings []string `json:"Warnings"`
	Epoch    uint64   `json:"Epoch"`
	Leader   string   `json:"Leader"`
}

// Counts are numbers of replicas. Wanted is what the orchestrator was asked for; the others count
// what there is.
type Counts struct {
	Wanted   int `json:"Wanted"`
	Ready    int `json:"Ready"`
	Starting int `json:"Starting"`
	Draining int `json:"Draining"`
}

// Facts are the inputs of a decision. Ages are in milliseconds; null: never.
type Facts struct {
	InFlight           int       `json:"InFlight"`
	Streams            int       `json:"Streams"`
	Parked             int       `json:"Parked"`
	Deliveries         int       `json:"Deliveries"`
	Queued             uint64    `json:"Queued"`
	Running            uint64    `json:"Running"`
	Awaiting           uint64    `json:"Awaiting"`
	Waiting            uint64    `json:"Waiting"`
	NextTryInMs        *int64    `json:"NextTryInMs"`
	AtOnce             int       `json:"AtOnce,omitempty"` // the number in AsyncCalls
	LastActiveAgoMs    *int64    `json:"LastActiveAgoMs"`
	IdleTimeoutSeconds int       `json:"IdleTimeoutSeconds"`
	ReplicasMin        int       `json:"ReplicasMin"`
	ReplicasAtStart    int       `json:"ReplicasAtStart"`
	DependsOn          []string  `json:"DependsOn"`
	Override           *Override `json:"Override"`
	LiveEdges          []string  `json:"LiveEdges"`
	// QueueReadAgoMs is the age of the last reading of the queue; null: never read.
	QueueReadAgoMs *int64 `json:"QueueReadAgoMs"`
}

// Override is what an operator asked for.
type Override struct {
	Replicas int   `json:"Replicas"`
	ForMs    int64 `json:"ForMs"`
}

// ErrNotLeading says that only the leader explains.
var ErrNotLeading = errors.New("this scaler does not lead")

// Explain explains a function; found is false when there is none. Only the leader answers. The
// queue is read anew first, so the answer includes an operator's latest override. Without the
// queue, the answer uses the last known facts.
func (l *Controller) Explain(ctx context.Context, function string) (explanation *Explanation, found bool, err error) {
	if l.Epoch() == 0 {
		return nil, false, ErrNotLeading
	}
	l.Workloads.Recall(function)
	bounded, cancel := context.WithTimeout(ctx, factsTimeout/2)
	one := reading{began: time.Now()}
	one.facts, err = l.Queue.Facts(bounded)
	one.ended = time.Now()
	cancel()
	if err != nil {
		one = reading{}
	}
	err = l.inTerm(ctx, one, func(t *term) { explanation, found = t.explain(time.Now(), function) })
	return explanation, found, err
}

func (t *term) explain(now time.Time, name string) (*Explanation, bool) {
	view := t.Workloads.View()
	f, w := view.Functions[name], t.work[name]
	if f == nil || w == nil || w.function == nil {
		return nil, false
	}
	d, known := w.decision, w.function
	e := &Explanation{
		Function: name, Decision: d.Replicas, Reason: d.Reason, WhatWouldChangeIt: d.Change,
		Restarting: w.restart != nil,
		Awaited:    listed(d.Awaited, d.Held),
		Port:       port(f),
		NotReady:   notReady(f, w.stated.obstacles),
		Problems:   listed(f.Problems),
		Warnings:   listed(f.Warnings, f.Notes, d.Warnings),
		Epoch:      t.epoch, Leader: t.Name,
		Replicas: countReplicas(f, w), Scaling: w.explainScaling(now), ScaledBy: scaledBy(f),
		Facts: Facts{
			InFlight: known.Open.InFlight, Streams: known.Open.Streams, Parked: known.Open.Parked, Deliveries: known.Open.Deliveries,
			Queued: known.Demand.Queued, Running: known.Demand.Running, Awaiting: known.Demand.Awaiting, Waiting: known.Demand.Waiting,
			IdleTimeoutSeconds: int(f.Spec.IdleTimeout(now) / time.Second),
			ReplicasMin:        f.Spec.ReplicasMin, ReplicasAtStart: f.Spec.ReplicasAtStart,
			DependsOn: listed(f.Spec.DependsOn), LiveEdges: listed(t.edges()),
		},
	}
	if slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool { return r.SharedAddress }) {
		e.Warnings = append(e.Warnings, "its pods have the address of their node (hostNetwork), which others have, too: so they are no internal callers, and may not call private functions")
	}
	if f.NoScaleDown != "" {
		e.Warnings = append(e.Warnings, f.NoScaleDown)
	}
	if len(w.full) > 0 {
		e.Warnings = append(e.Warnings, fullText(w.full))
	}
	if e.ScaledBy != "" && f.Spec.Scale != nil && (f.Spec.Scale.Target != nil || len(f.Spec.Scale.Triggers) > 0) {
		e.Warnings = append(e.Warnings, "SlimFaas/Scale has no effect, because something else changes the replicas: "+e.ScaledBy)
	}
	if known.Paused {
		e.Pause = &Pause{Stopped: known.Wanted == 0 && known.Left == 0}
	}
	slices.Sort(e.Facts.LiveEdges)
	if w.awaits != "" {
		e.Awaited = append(e.Awaited, w.awaits)
	}
	if !known.Demand.NextTry.IsZero() {
		e.Facts.NextTryInMs = milliseconds(max(known.Demand.NextTry.Sub(now), 0))
	}
	if last := later(known.LastActive, known.Seen); !last.IsZero() {
		e.Facts.LastActiveAgoMs = milliseconds(max(now.Sub(last), 0))
	}
	if at := known.Demand; at.AtOnce > 0 {
		e.Facts.AtOnce = at.AtOnce
		e.AsyncCalls = fmt.Sprintf(
			"%d at once, because it answered %d (busy) %s ago; the number grows again while it answers",
			at.AtOnce, at.BusyStatus, max(now.Sub(at.BusyAt), 0).Round(time.Second),
		)
	}
	if !t.facts.began.IsZero() {
		e.Facts.QueueReadAgoMs = milliseconds(now.Sub(t.facts.began))
	}
	if known.Override != nil && now.Before(known.Override.Until) {
		e.Facts.Override = &Override{Replicas: known.Override.Replicas, ForMs: known.Override.Until.Sub(now).Milliseconds()}
	}
	return e, true
}

// listed concatenates lists. An empty result is [] in JSON, because programs loop over the list.
func listed(parts ...[]string) []string {
	return append([]string{}, slices.Concat(parts...)...)
}

// fullText returns advice for replicas that get more calls than they can handle at once.
func fullText(replicas []string) string {
	return fmt.Sprintf(`%s: more connections came in the last minute than it takes at once, and calls waited for that: `+
		`write %s: "1", or as many as a replica does at once, and they wait in order`, replicas[0], function.AnnotationNumberParallelRequestPerPodSync)
}

func scaledBy(f *workload.Function) string {
	if f.FixedBy == "" && f.Autoscaler != "" {
		return f.Autoscaler + ", while the function is awake"
	}
	return f.FixedBy
}

func port(f *workload.Function) string {
	for i := range f.Replicas {
		if r := &f.Replicas[i]; r.PortReason != "" && len(r.Ports) > 0 && r.Phase != orchestrator.Gone {
			return fmt.Sprintf("%d (%s)", r.Ports[0], r.PortReason)
		}
	}
	return ""
}

func notReady(f *workload.Function, obstacles []string) []string {
	const most = 10
	all := append([]string{}, obstacles...)
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase != orchestrator.Ready && r.Detail != "" && len(all) < most {
			all = append(all, r.Name+": "+r.Detail)
		}
	}
	return all
}

func countReplicas(f *workload.Function, w *work) Counts {
	c := Counts{Wanted: w.stated.wanted}
	for i := range f.Replicas {
		r := &f.Replicas[i]
		switch {
		case r.Phase == orchestrator.Gone:
		case slices.ContainsFunc(w.stated.marks, func(v drain.Victim) bool { return v.Name == r.Name && v.Instance == r.Instance }):
			c.Draining++
		case r.Phase == orchestrator.Ready:
			c.Ready++
		default:
			c.Starting++
		}
	}
	return c
}

func milliseconds(d time.Duration) *int64 {
	ms := d.Milliseconds()
	return &ms
}

// Figures lists the figures of every function; nil while not leading.
func (l *Controller) Figures() []Figures {
	if figures := l.figures.Load(); figures != nil {
		return *figures
	}
	return nil
}

// Totals counts what this process's terms did. For reconcile passes there are the count, the total
// time and the longest time.
type Totals struct {
	Scaled, Drained, Cancelled, Failed uint64
	Passes                             uint64
	Passing, LongestPass               time.Duration
}

// Totals returns the totals of all terms of this process.
func (l *Controller) Totals() Totals {
	return Totals{
		Scaled: l.counts.scaled.Load(), Drained: l.counts.drained.Load(), Cancelled: l.counts.cancelled.Load(), Failed: l.counts.failed.Load(),
		Passes: l.counts.passes.Load(), Passing: time.Duration(l.counts.passing.Load()), LongestPass: time.Duration(l.counts.longest.Load()), //nolint:gosec // of durations
	}
}
