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

// stuckAfter is how long a restart may go on without progress. The remaining old replicas then
// stay, because new replicas do not start.
const stuckAfter = 10 * time.Minute

// restart replaces the replicas that a function had when an operator asked. A quarter at a time is
// drained, stopped and replaced, while the others answer. All stop at once if there is a single
// replica, or if the orchestrator chooses which replicas stop. Calls then wait for the new
// replicas, as for a sleeping function.
type restart struct {
	old      []drain.Victim
	replicas int       // how many the function is to have in the end
	target   int       // of the drain under way; -1: there is none
	left     int       // old replicas left when the last drain began; 0: no drain yet
	whole    bool      // all at once
	moved    time.Time // when the last drain began or ended
}

// Restart begins to replace all replicas of a function. refused says why a restart is impossible.
// refused is empty if the restart has begun, or if there is no replica and the next call starts a
// new replica anyway. Only the leader restarts.
func (l *Controller) Restart(ctx context.Context, function string) (refused string, err error) {
	err = l.inTerm(ctx, reading{}, func(t *term) { refused = t.restart(time.Now(), function) })
	return refused, err
}

func (t *term) restart(now time.Time, name string) (refused string) {
	f, w := t.Workloads.View().Functions[name], t.work[name]
	if f == nil || w == nil || w.function == nil {
		return t.refuseWorkerName(name) // if empty, the caller is told that there is no such function
	}
	if w.decision.Kind == decide.Untouched {
		return w.decision.Reason
	}
	r := &restart{replicas: w.wanted(f).Wanted, target: -1, moved: now}
	for i := range f.Replicas {
		one := &f.Replicas[i]
		victim := drain.Victim{Name: one.Name, Instance: one.Instance}
		if one.Phase != orchestrator.Gone && !slices.Contains(w.leaving, victim) {
			r.old = append(r.old, victim)
		}
	}
	if r.replicas == 0 || len(r.old) == 0 {
		return ""
	}
	if f.NoScaleDown != "" {
		return "a restart scales it down first, and " + f.NoScaleDown
	}
	r.whole = r.replicas == 1 || f.Kind == "StatefulSet" || f.Autoscaler != ""
	w.restart = r
	t.Log.Info("restarting", "fn", name, "replicas", r.replicas)
	return ""
}

// restarting changes the decision for a function while its replicas are being replaced.
func (w *work) restarting(now time.Time, f *workload.Function) {
	r, d := w.restart, &w.decision
	if r == nil {
		return
	}
	asleep := d.Replicas == 0 && (d.Kind == decide.Idle || d.Kind == decide.Operator)
	if asleep || d.Kind == decide.Untouched || now.Sub(r.moved) > stuckAfter {
		w.restart = nil
		return
	}
	r.replicas = max(r.replicas, d.Replicas)
	if d.Kind == decide.Idle {
		r.replicas = d.Replicas
	}
	wanted := w.wanted(f).Wanted
	left, ready := 0, 0
	for i := range f.Replicas {
		one := &f.Replicas[i]
		switch {
		case one.Phase == orchestrator.Gone:
		case r.has(drain.Victim{Name: one.Name, Instance: one.Instance}):
			left++
		case one.Phase == orchestrator.Ready:
			ready++
		}
	}
	if r.target >= 0 && (wanted <= r.target || left == 0) {
		r.target, r.moved = -1, now
	}
	switch {
	case left == 0 && wanted >= r.replicas:
		w.restart = nil
		return
	case r.target < 0 && left > 0 && wanted >= r.replicas && ready >= wanted-left:
		r.whole = r.whole || r.left > 0 && left >= r.left // other replicas were stopped instead of the old
		r.left, r.moved = left, now
		r.target = wanted - min(left, max(wanted/4, 1))
		if r.whole {
			r.target = 0
		}
	}
	*d = decide.Decision{
		Replicas: r.replicas, Kind: decide.Raise, Next: d.Next, Held: d.Held, Warnings: d.Warnings,
		Reason: "an operator restarts it", Change: "new replicas in place of all old ones",
	}
	switch {
	case r.target > 0:
		d.Replicas, d.Kind = r.target, decide.Operator
	case r.target == 0: // callers wait, so no more time is given than to a function that goes to sleep
		d.Replicas, d.Kind = 0, decide.Idle
	}
}

// has says whether a replica is to be replaced.
func (r *restart) has(victim drain.Victim) bool { return r != nil && slices.Contains(r.old, victim) }
