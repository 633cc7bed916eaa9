package controller

import (
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/drain"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

// restartProgressTimeout is how long a restart may go without progress. After that the new replicas are
// assumed not to start, and the remaining old ones are kept.
const restartProgressTimeout = 10 * time.Minute

// restart is a rolling replacement of the replicas that a function had when an operator asked for it. A
// quarter at a time is drained, stopped and replaced while the rest serve calls. All stop at once if there is
// only one, or if the orchestrator chooses which replicas stop. Calls then wait as in a cold start.
type restart struct {
	old          []drain.Victim
	replicas     int // replica count at the end
	target       int // replica count after the current drain; -1 if none
	oldLeft      int // old replicas when the last drain began; 0 before the first
	allAtOnce    bool
	lastProgress time.Time // when the last drain began or ended
}

// Restart begins to replace all replicas of a function. refused says why a restart is impossible.
// refused is empty if the restart has begun, or if there is no replica and the next call starts a
// new replica anyway. Only the leader restarts.
func (c *Controller) Restart(ctx context.Context, function string) (refusal string, err error) {
	err = c.runInTerm(ctx, queueSnapshot{}, func(t *term) { refusal = t.beginRestart(time.Now(), function) })
	return refusal, err
}

func (t *term) beginRestart(now time.Time, name string) (refusal string) {
	f, st := t.Workloads.View().Functions[name], t.states[name]
	if f == nil || st == nil || st.input == nil {
		return t.refuseWorkerName(name) // if empty, the caller reports an unknown function
	}
	if st.decision.Kind == decide.Untouched {
		return st.decision.Reason
	}
	r := &restart{replicas: st.currentScale(f).Wanted, target: -1, lastProgress: now}
	for i := range f.Replicas {
		replica := &f.Replicas[i]
		victim := drain.Victim{Name: replica.Name, Instance: replica.Instance}
		if replica.Phase != orchestrator.Gone && !slices.Contains(st.leaving, victim) {
			r.old = append(r.old, victim)
		}
	}
	if r.replicas == 0 || len(r.old) == 0 {
		return ""
	}
	if f.NoScaleDown != "" {
		return "a restart scales it down first, and " + f.NoScaleDown
	}
	r.allAtOnce = r.replicas == 1 || f.Kind == "StatefulSet" || f.Autoscaler != ""
	st.restart = r
	t.Log.Info("restarting", "fn", name, "replicas", r.replicas)
	return ""
}

// applyRestart changes the decision for a function while its replicas are being replaced.
func (st *functionState) applyRestart(now time.Time, f *workload.Function) {
	r, d := st.restart, &st.decision
	if r == nil {
		return
	}
	asleep := d.Replicas == 0 && (d.Kind == decide.Idle || d.Kind == decide.Operator)
	if asleep || d.Kind == decide.Untouched || now.Sub(r.lastProgress) > restartProgressTimeout {
		st.restart = nil
		return
	}
	r.replicas = max(r.replicas, d.Replicas)
	if d.Kind == decide.Idle {
		r.replicas = d.Replicas
	}
	wanted := st.currentScale(f).Wanted
	oldLeft, ready := 0, 0
	for i := range f.Replicas {
		replica := &f.Replicas[i]
		switch {
		case replica.Phase == orchestrator.Gone:
		case r.replaces(drain.Victim{Name: replica.Name, Instance: replica.Instance}):
			oldLeft++
		case replica.Phase == orchestrator.Ready:
			ready++
		}
	}
	if r.target >= 0 && (wanted <= r.target || oldLeft == 0) {
		r.target, r.lastProgress = -1, now
	}
	switch {
	case oldLeft == 0 && wanted >= r.replicas:
		st.restart = nil
		return
	case r.target < 0 && oldLeft > 0 && wanted >= r.replicas && ready >= wanted-oldLeft:
		// No progress means that the orchestrator stopped other replicas instead of the old ones.
		r.allAtOnce = r.allAtOnce || r.oldLeft > 0 && oldLeft >= r.oldLeft
		r.oldLeft, r.lastProgress = oldLeft, now
		r.target = wanted - min(oldLeft, max(wanted/4, 1))
		if r.allAtOnce {
			r.target = 0
		}
	}
	*d = decide.Decision{
		Replicas: r.replicas, Kind: decide.Raise, Next: d.Next, CallsWaitFor: d.CallsWaitFor, Warnings: d.Warnings,
		Reason: "an operator restarts it", WhatWouldChangeIt: "new replicas in place of all old ones",
	}
	switch {
	case r.target > 0:
		d.Replicas, d.Kind = r.target, decide.Operator
	case r.target == 0: // callers are waiting, so use the shorter idle drain timeout
		d.Replicas, d.Kind = 0, decide.Idle
	}
}

// replaces reports whether the replica is one of the old ones. r may be nil.
func (r *restart) replaces(victim drain.Victim) bool {
	return r != nil && slices.Contains(r.old, victim)
}
