package controller

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// facts is the newest reading of the queue, its times converted to this process's clock.
type facts struct {
	began     time.Time // when the reading began; zero: never read
	history   map[string]time.Time
	overrides map[string]*decide.Override
	live      []demand.Edge
	vanished  map[string]time.Time // when, by name of the edge
	scalers   []string             // with a live session
	keepAwake *keepAwakeRequest    // nil: none is stored
}

// keepAwakeRequest is an operator's request to keep every function awake.
type keepAwakeRequest struct{ since, orderedUntil time.Time }

type reading struct {
	began, ended time.Time
	facts        *wire.FactsResponse
}

// reader reads the facts in the background: on request, on a hint, and at a slow interval.
type reader struct {
	queue    Queue
	log      *slog.Logger
	ask      notify.Signal
	readings chan reading
}

func newReader(queue Queue, log *slog.Logger) *reader {
	return &reader{queue: queue, log: log, ask: notify.New(), readings: make(chan reading)}
}

func (r *reader) run(ctx context.Context, hint <-chan struct{}) {
	failures := 0
	for {
		one := reading{began: time.Now()}
		bounded, cancel := context.WithTimeout(ctx, factsTimeout)
		answer, err := r.queue.Facts(bounded)
		cancel()
		one.ended, one.facts = time.Now(), answer
		pace := time.Until(notify.Due(factsEvery))
		if err != nil {
			failures++
			pace = min(time.Duration(failures)*factsEvery/20, factsEvery)
			if failures == 1 {
				r.log.Warn("the queue's facts cannot be read, nothing shrinks meanwhile", "err", err)
			}
		} else {
			failures = 0
			select {
			case r.readings <- one:
			case <-ctx.Done():
				return
			}
		}
		timer := time.NewTimer(pace)
		ask, hint := r.ask, hint
		if failures > 0 {
			ask, hint = nil, nil // the pace is quick enough, and bounded
		}
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-ask:
		case <-hint:
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// read makes a reading the term's current facts.
func (t *term) read(one reading) {
	t.facts = convert(one)
	t.Workloads.SetPauses(one.began, one.facts.GetOverrides())
	live := make(map[demand.Edge]bool, len(t.facts.live))
	for _, edge := range t.facts.live {
		live[edge] = true
	}
	view := t.Workloads.View()
	t.Loads.Keep(time.Now(), func(e demand.Edge) bool { return live[e] }, func(name string) bool { return view.Functions[name] != nil })
	for name, at := range t.facts.history {
		if at.After(t.saved[name]) {
			t.saved[name] = at
		}
	}
}

func convert(one reading) facts {
	now := one.facts.GetNowUnixMs()
	f := facts{
		began: one.began, history: make(map[string]time.Time, len(one.facts.GetHistory())),
		overrides: map[string]*decide.Override{}, vanished: map[string]time.Time{},
	}
	// at converts the queue's own time: only its distance from the queue's now means anything here.
	at := func(unixMs int64) time.Time { return one.ended.Add(time.Duration(unixMs-now) * time.Millisecond) }
	for _, last := range one.facts.GetHistory() {
		f.history[last.GetFunction()] = at(last.GetAtUnixMs())
	}
	for _, override := range one.facts.GetOverrides() {
		f.overrides[override.GetFunction()] = &decide.Override{Replicas: int(override.GetReplicas()), Until: at(override.GetUntilUnixMs())}
	}
	if request, ok := hold.FindKeepAwake(one.facts.GetOverrides()); ok {
		f.keepAwake = &keepAwakeRequest{since: at(request.Since), orderedUntil: at(request.Since).Add(request.OrderTimeout)}
	}
	for _, session := range one.facts.GetSessions() {
		switch {
		case session.GetKind() == wire.SessionKind_SESSION_KIND_SCALER && !session.GetVanished() && session.GetEndedUnixMs() == 0:
			f.scalers = append(f.scalers, session.GetName())
		case session.GetKind() != wire.SessionKind_SESSION_KIND_EDGE:
		case session.GetVanished():
			f.vanished[session.GetName()] = at(session.GetEndedUnixMs())
		case session.GetEndedUnixMs() == 0:
			f.live = append(f.live, demand.Edge{Name: session.GetName(), Incarnation: session.GetIncarnation()})
		}
	}
	return f
}

// hold returns why no function may shrink now, or "" if shrinking is allowed.
func (t *term) hold(now time.Time, view *workload.View) string {
	switch {
	case now.Before(t.began.Add(newLeaderHold)):
		return fmt.Sprintf("a new leader shrinks nothing for %s", newLeaderHold)
	case t.facts.began.IsZero():
		return "the history is not read yet"
	case now.Sub(t.facts.began) > factsFresh:
		return "the queue cannot be read"
	case !view.Current:
		return "the orchestrator is not being watched"
	case !t.Demand.Complete():
		return "the queue has not said what it holds"
	}
	reports := map[demand.Edge]demand.Report{}
	for _, report := range t.Loads.Edges() {
		reports[report.Edge] = report
	}
	for _, edge := range t.facts.live {
		report, heard := reports[edge]
		switch {
		case !heard || !report.Complete:
			return edge.Name + " has not reported its load"
		case report.Epoch != t.epoch:
			return fmt.Sprintf("%s has not reported under epoch %d", edge.Name, t.epoch)
		case now.Sub(report.Heard) > demand.Fresh:
			return edge.Name + " is silent"
		}
	}
	for name, at := range t.facts.vanished {
		if alive, known := view.Components[name]; known && !alive {
			continue // the orchestrator reports the edge dead, so the edge has no calls under way
		}
		if now.Before(at.Add(t.VanishedBlocks)) {
			return name + " vanished and may still have calls"
		}
	}
	return ""
}

// saveBeside persists activity in the background.
func (t *term) saveBeside(ctx context.Context) {
	ops, saving := t.unsaved()
	if len(ops) == 0 {
		return
	}
	t.wait.Go(func() {
		if t.save(ctx, ops) != nil {
			return
		}
		t.deliver(ctx, result{saved: saving})
	})
}

// persist saves activity before the term ends. ctx outlives the term, so persist sets a timeout.
func (t *term) persist(ctx context.Context, _ time.Time) {
	ctx, cancel := context.WithTimeout(ctx, factsTimeout/2)
	defer cancel()
	if ops, _ := t.unsaved(); len(ops) > 0 {
		_ = t.save(ctx, ops) //nolint:errcheck // logged there
	}
}

// unsaved builds the operations that persist what changed, and what they will have saved.
func (t *term) unsaved() ([]*wire.Op, map[string]time.Time) {
	const (
		worth = time.Second // a smaller change is not saved
		maxOp = 1000        // activities in one operation
	)
	now := time.Now()
	var ops []*wire.Op
	var batch *wire.RecordActivity
	saving := map[string]time.Time{}
	for name, at := range t.latest {
		if at.Sub(t.saved[name]) < worth {
			continue
		}
		if batch == nil || len(batch.Activities) == maxOp {
			batch = &wire.RecordActivity{}
			ops = append(ops, &wire.Op{Op: &wire.Op_RecordActivity{RecordActivity: batch}})
		}
		saving[name] = at
		age := max(now.Sub(at), 0).Milliseconds()
		batch.Activities = append(batch.Activities, &wire.Activity{Function: name, AgeMs: uint64(age)}) //nolint:gosec // not negative
	}
	return ops, saving
}

func (t *term) save(ctx context.Context, ops []*wire.Op) error {
	for _, op := range ops {
		one, cancel := context.WithTimeout(ctx, factsTimeout)
		_, err := t.Queue.Do(one, op)
		cancel()
		if err != nil {
			t.Log.Warn("activity could not be persisted, it will be tried again", "err", err)
			return err
		}
	}
	return nil
}
