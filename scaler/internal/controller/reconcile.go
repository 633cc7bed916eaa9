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

// work is the term's own state for a function, beyond what is reported to the term.
type work struct {
	active time.Time // newest activity seen here: open or queued work, a wake
	open   bool      // there was open or queued work in the last pass
	// readySince is when the first replica became ready, if this term saw the change: an earlier
	// pass (looked) found no ready replica.
	looked, ready bool
	readySince    time.Time
	unreadySince  time.Time // since when the function is awake without a ready replica; else zero
	drain         *drain.Drain
	putToSleep    time.Time // see decide.Function.PutToSleep
	// leaving are replicas that were asked to stop and may still exist. They must not be called.
	leaving []drain.Victim
	left    time.Time

	busy   bool // a request to the orchestrator is under way
	unsure bool // whether the last request was carried out is not known: victims may be stopping
	retry  time.Time
	pause  time.Duration
	// answered is the state in the orchestrator's last answer, kept while the watch shows an older
	// state.
	answered *orchestrator.Scaled
	older    []orchestrator.Revision

	scaling     *scale.History // nil: the function has neither Target nor triggers
	atMax       time.Duration  // how long ReplicaMax has held the function back
	heldAt      time.Time      // when the function was last seen held back; zero: not in the last pass
	restart     *restart       // nil: none is under way
	decision    decide.Decision
	function    *decide.Function
	refusing    []string // replicas that are called ready and refuse connections, as edges say
	full        []string // replicas that are ready and do not take all connections, as edges say
	unreachable []string // replicas that are ready and have never accepted a connection, as edges say
	unraised    error    // why the orchestrator refuses to start the function
	awaits      string   // what a drain or a shrink waits for
	stated      stated
}

// stated holds the inputs of the last record. Equal inputs need no new record.
type stated struct {
	function *workload.Function
	reason   string
	held     []string
	wanted   int
	marks    []drain.Victim
	version  drain.Version
	// obstacles explain to people why no replica takes calls.
	obstacles []string
	pausedBy  string
	keepAwake wire.KeepAwake
}

// Figures are a function's values for metrics.
type Figures struct {
	Function                string
	Current, Desired, Ready int
	UnreadySince            time.Time // since when replicas are wanted and none is ready; else zero
	// Scaling is what the Target and triggers say; nil: nothing. AtMax is for how long ReplicaMax
	// has held the function back.
	Scaling *scale.Decision
	AtMax   time.Duration
}

// reconcile makes one pass over all functions and acts on the decisions. next is the latest time
// for the next pass (zero: no time is known). ask is true if the facts should be read again.
func (t *term) reconcile(ctx context.Context, now time.Time, first bool) (next time.Time, ask bool) {
	view := t.Workloads.View()
	hold := t.hold(now, view)
	functions := t.functions(now, view, hold)
	seen := decide.NewFacts(now, functions)
	figures := make([]Figures, 0, len(functions))
	var records []*wire.FunctionRecord
	_, next = t.keepAwakeStage(now)
	for _, f := range functions {
		w, one := t.work[f.Name], view.Functions[f.Name]
		w.function, w.decision = f, seen.Decide(f)
		if w.decision.Kind == decide.Operator && w.decision.Replicas == 0 {
			w.putToSleep = now
		}
		w.restarting(now, one)
		next = sooner(next, w.decision.Next, now)
		action := t.step(now, one, w, hold)
		if hold != "" && w.awaits == hold {
			next = sooner(next, now.Add(holdEvery), now)
		}
		if record := t.state(one, w); record != nil {
			records = append(records, record)
		}
		switch action {
		case drain.Publish:
			w.drain.Published = w.stated.version
			next = sooner(next, t.deadline(w), now)
		case drain.Ask:
			ask = true
		case drain.Patch:
			t.shrink(ctx, one, w)
		case drain.Wait:
			next = sooner(next, t.deadline(w), now)
			next = sooner(next, t.grow(ctx, now, one, w), now)
		}
		figures = append(figures, Figures{Function: f.Name, Current: f.Wanted, Desired: w.decision.Replicas, Ready: f.Ready, UnreadySince: f.UnreadySince, Scaling: w.decision.Scaling, AtMax: w.held(now)})
	}
	t.askForMore(ctx)
	records = append(records, t.publishOutsideView(now, view)...)
	if !first || len(records) <= maxRestated {
		for _, record := range records {
			t.announce(record)
		}
	}
	t.Controller.figures.Store(&figures)
	return next, ask
}

// sooner is the earlier of two times that are still to come; zero is none.
func sooner(a, b, now time.Time) time.Time {
	if b.IsZero() || !b.After(now) {
		return a
	}
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// functions gathers what is known of every function, by name. hold says what is not known.
func (t *term) functions(now time.Time, view *workload.View, hold string) []*decide.Function {
	loads, queued, woken, refusals := t.Loads.Functions(), t.Demand.Functions(), t.Waker.Woken(), t.Waker.Refusals()
	all := make([]*decide.Function, 0, len(view.Functions))
	keepAwake, _ := t.keepAwakeStage(now)
	for name, one := range view.Functions {
		w := t.work[name]
		if w == nil {
			w = &work{}
			t.work[name] = w
		}
		load, held := loads[name], queued[name]
		w.refusing, w.full, w.unraised = load.Refusing, load.Full, refusals[name]
		w.unreachable = load.Unreachable
		f := &decide.Function{
			Name: name, Spec: one.Spec, Broken: len(one.Problems) > 0, Fixed: one.Fixed, FixedBy: one.FixedBy, Autoscaler: one.Autoscaler,
			StoppedByUser: one.StoppedByUser, Finished: one.Finished,
			Wanted: w.wanted(one).Wanted, Ready: one.Ready(), Left: one.Left(), StartFailure: one.StartFailure(),
			Open:     decide.Open{InFlight: load.InFlight, Streams: load.Streams, Parked: load.Parked, Deliveries: load.Deliveries},
			Demand:   decide.Demand(held),
			Woken:    woken[name],
			Override: t.facts.overrides[name],
			Deployed: one.Deployed,
		}
		pausedSince, paused := view.PausedSince(one)
		f.Paused, f.RaisedWhilePaused, f.KeepAwake = paused, paused && one.Raised.After(pausedSince), keepAwake
		if f.RaisedWhilePaused && w.function != nil && w.function.Wanted == 0 && f.Wanted > 0 {
			t.Log.Warn("something started a paused function; stopping it again", "fn", name)
		}
		switch {
		case f.Wanted == 0 || f.Ready > 0:
			w.unreadySince = time.Time{}
		case w.unreadySince.IsZero():
			w.unreadySince = now
		}
		f.UnreadySince, f.StartsWithin, f.PutToSleep = w.unreadySince, one.StartsWithin, w.putToSleep
		if f.Ready == 0 {
			w.ready, w.readySince = false, time.Time{}
		} else if !w.ready {
			w.ready = true
			if w.looked { // otherwise a replica was ready before this leader's first pass
				w.readySince = now
			}
		}
		w.looked, f.ReadySince = true, w.readySince
		f.Scaling = t.scaling(now, w, f, hold)
		_, asked := f.Triggered()
		if open := load.Open() || held.Queued+held.Running+held.Awaiting > 0 || asked > 0; open || w.open {
			w.active, w.open = now, open // also when work has just ended: the function was active until now
		}
		if f.Woken.After(w.active) {
			w.active = f.Woken
		}
		f.LastLive = later(load.Last, w.active)
		f.LastActive = later(f.LastLive, t.facts.history[name])
		if one.Appeared || f.LastActive.IsZero() {
			f.Seen = one.Seen
		}
		// A function that was scaled up, even with kubectl or docker, stays up for at least the
		// idle time.
		f.Seen = later(f.Seen, one.Raised)
		if at := later(f.LastActive, f.Seen); !t.facts.began.IsZero() && at.After(t.latest[name]) {
			t.latest[name] = at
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

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// wanted is the newest known state of a function's scale: what the watch shows, unless the
// orchestrator has already answered with a newer state.
func (w *work) wanted(f *workload.Function) orchestrator.Scaled {
	if w.answered != nil && f.Revision != w.answered.Revision && slices.Contains(w.older, f.Revision) {
		return *w.answered
	}
	w.answered, w.older = nil, nil
	return orchestrator.Scaled{Wanted: f.Wanted, Revision: f.Revision}
}

// noteAnswer records the orchestrator's answer to a request that expected the revision asked. This
// revision and all known older revisions are outdated. Any other revision in the watch may be newer
// than the answer, so the watch wins.
func (w *work) noteAnswer(asked orchestrator.Revision, state orchestrator.Scaled) {
	if w.answered != nil {
		w.older = append(w.older, w.answered.Revision)
	} else {
		w.older = nil
	}
	w.older = append(w.older, asked)
	w.answered = &state
}

// step advances the function's drain.
func (t *term) step(now time.Time, f *workload.Function, w *work, hold string) drain.Action {
	current := w.wanted(f)
	w.preventScaleDown(f, current.Wanted)
	w.pruneLeaving(now, f, current)
	w.awaits = ""
	if w.busy {
		return drain.Wait
	}
	if w.unsure {
		if w.answered == nil && f.Revision != w.stated.function.Revision {
			w.resolve(now) // the watch shows a change
		} else {
			w.awaits = "the orchestrator's answer"
			return drain.Wait
		}
	}
	if w.decision.Kind == decide.Untouched {
		t.cancel(f, w)
		return drain.Wait
	}
	var callTime time.Duration
	if w.scaling != nil {
		callTime = w.scaling.CallTime()
	}
	had := w.drain
	var action drain.Action
	w.drain, action, w.awaits = drain.Step(w.drain, drain.Input{
		Now: now, Target: w.decision.Replicas, Wanted: current.Wanted, Replicas: t.candidates(f, w, current), Ordered: f.Kind == "StatefulSet",
		Together: w.decision.Kind == decide.Idle, Hold: hold, Timeout: t.timeout(w), CallTime: callTime,
		Edges: t.edges(), Reported: t.reported(f.Name), FactsAt: t.facts.began,
	})
	if had != nil && w.drain == nil {
		t.counts.cancelled.Add(1)
		t.Log.Info("a drain was cancelled", "fn", f.Name, "reason", w.decision.Reason)
	}
	if had == nil && w.drain != nil {
		t.Log.Info("draining", "fn", f.Name, "to", w.decision.Replicas, "victims", w.drain.Victims, "reason", w.decision.Reason)
	}
	if action == drain.Patch && now.Before(w.retry) {
		return drain.Wait
	}
	return action
}

func (t *term) cancel(f *workload.Function, w *work) {
	if w.drain != nil {
		t.counts.cancelled.Add(1)
		t.Log.Info("a drain was cancelled", "fn", f.Name, "reason", w.decision.Reason)
		w.drain = nil
	}
}

// timeout is how long a drain waits for open work; 0: no limit. A replica with calls is never
// stopped because fewer replicas would be enough.
func (t *term) timeout(w *work) time.Duration {
	switch w.decision.Kind {
	case decide.Operator:
		return t.ShrinkDrain
	case decide.Load:
		return 0
	default:
		return t.IdleDrain
	}
}

// deadline is when the drain of a function goes on without waiting for open work; zero: never, or
// there is no drain.
func (t *term) deadline(w *work) time.Time {
	if timeout := t.timeout(w); w.drain != nil && timeout > 0 {
		return w.drain.Since.Add(timeout)
	}
	return time.Time{}
}

// candidates returns the replicas that exist and were not asked to stop. The list is needed only
// for a shrink, and is nil otherwise.
func (t *term) candidates(f *workload.Function, w *work, current orchestrator.Scaled) []drain.Replica {
	if w.decision.Replicas >= current.Wanted {
		return nil
	}
	open := t.Loads.Open(f.Name)
	all := make([]drain.Replica, 0, len(f.Replicas))
	for i := range f.Replicas {
		r := &f.Replicas[i]
		victim := drain.Victim{Name: r.Name, Instance: r.Instance}
		if r.Phase == orchestrator.Gone || slices.Contains(w.leaving, victim) {
			continue
		}
		all = append(all, drain.Replica{
			Victim: victim, Routable: publisher.Routable(r), Open: open[r.Name], Old: w.restart.has(victim),
		})
	}
	return all
}

func (t *term) edges() []string {
	names := make([]string, 0, len(t.facts.live))
	for _, edge := range t.facts.live {
		names = append(names, edge.Name)
	}
	return names
}

// reported returns a lookup of what an edge has reported about a victim of the function.
func (t *term) reported(function string) func(edge string, victim drain.Victim) drain.Report {
	return func(edge string, victim drain.Victim) drain.Report {
		i := slices.IndexFunc(t.facts.live, func(e demand.Edge) bool { return e.Name == edge })
		if i < 0 {
			return drain.Report{}
		}
		version, open, ok := t.Loads.Draining(t.facts.live[i], function, victim.Name)
		return drain.Report{Version: drain.Version{Epoch: version.GetEpoch(), Seq: version.GetSeq()}, Open: open, Known: ok}
	}
}

// pruneLeaving forgets victims that are gone, and victims the orchestrator has kept after all.
func (w *work) pruneLeaving(now time.Time, f *workload.Function, current orchestrator.Scaled) {
	if len(w.leaving) == 0 {
		return
	}
	const grace = 3 * time.Second // the orchestrator may need a moment to begin with a victim
	var alive []drain.Victim
	there := 0
	for i := range f.Replicas {
		r := &f.Replicas[i]
		if r.Phase == orchestrator.Gone {
			continue
		}
		there++
		if victim := (drain.Victim{Name: r.Name, Instance: r.Instance}); slices.Contains(w.leaving, victim) {
			alive = append(alive, victim)
		}
	}
	if w.answered == nil && !w.busy && !w.unsure {
		if surplus := max(there-current.Wanted, 0); surplus < len(alive) && now.Sub(w.left) > grace {
			alive = alive[:surplus]
		}
		w.leaving = alive
	}
}

// resolve ends the unsure state by assuming that the victims were asked to stop.
func (w *work) resolve(now time.Time) {
	w.unsure = false
	if w.drain != nil {
		w.leaving, w.left, w.drain = append(w.leaving, w.drain.Going...), now, w.drain.Rest()
	}
}

// restate republishes the functions whose replicas have changed, using the last decision. So edges
// need not wait for the next pass to hear of a pod that is ready or leaving.
func (t *term) restate() {
	if !t.valid() {
		return
	}
	view := t.Workloads.View()
	for name, one := range view.Functions {
		w := t.work[name]
		if w == nil || w.unsure || w.stated.function == nil || w.stated.function == one {
			continue
		}
		if record := t.state(one, w); record != nil {
			t.announce(record)
		}
	}
}

// state builds the function's record and sets it in the table. The result is nil if nothing has
// changed.
func (t *term) state(f *workload.Function, w *work) *wire.FunctionRecord {
	wanted := w.wanted(f).Wanted
	marks := w.leaving
	if w.drain != nil {
		marks = append(slices.Clone(marks), w.drain.Victims...)
		// Edges repeat a wake until something is wanted: a drain that may still be cancelled must not look like enough.
		wanted = min(wanted, w.decision.Replicas)
	}
	if w.decision.PausedBy == f.Name {
		marks, wanted = allReplicas(f), 0
	}
	is := stated{function: f, reason: w.decision.Reason, held: w.decision.Held, wanted: wanted, marks: marks, version: w.stated.version, obstacles: w.obstacles(f)}
	is.pausedBy, is.keepAwake = w.decision.PausedBy, w.keepAwakeState()
	sameObstacles := slices.Equal(w.stated.obstacles, is.obstacles)
	if w.stated.function == f && w.stated.reason == is.reason && w.stated.wanted == wanted &&
		w.stated.pausedBy == is.pausedBy && w.stated.keepAwake == is.keepAwake &&
		slices.Equal(w.stated.held, is.held) && slices.Equal(w.stated.marks, marks) && sameObstacles {
		return nil
	}
	if !sameObstacles && len(is.obstacles) > 0 {
		t.Log.Warn("a function cannot take calls", "fn", f.Name, "reason", strings.Join(is.obstacles, "; "))
	}
	next := publisher.Record(f, wanted, is.reason, is.obstacles, func(name, instance string) bool {
		return slices.Contains(marks, drain.Victim{Name: name, Instance: instance})
	})
	next.Awaited, next.PausedBy, next.KeepAwake = is.held, is.pausedBy, is.keepAwake
	if subject := t.Workloads.PauseSubject(f); subject != f.Name {
		next.PauseSubject = subject
	}
	record, changed := t.Publisher.Set(next)
	is.version = drain.Version{Epoch: record.GetVersion().GetEpoch(), Seq: record.GetVersion().GetSeq()}
	w.stated = is
	if !changed {
		return nil
	}
	return record
}
