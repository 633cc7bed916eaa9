package compose

import (
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/composetest"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/job"
)

// replay feeds a recording to a Tracker. Each recording has a function named web.
type replay struct {
	*Tracker
	t     *testing.T
	lines []composetest.Line
	now   time.Time
}

// forEachRecording takes a pattern for VERSION/SCENARIO.
func forEachRecording(t *testing.T, pattern string, test func(*testing.T, *replay)) {
	t.Helper()
	composetest.ForEach(t, "testdata/"+pattern, func(t *testing.T, lines []composetest.Line) {
		test(t, &replay{
			Tracker: NewTracker(Memory{}),
			t:       t,
			lines:   lines,
		})
	})
}

// play applies and yields each event up to the end of a step.
func (r *replay) play(step string) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		for len(r.lines) > 0 {
			line := r.lines[0]
			r.lines = r.lines[1:]
			r.now = line.At
			if line.Step == step {
				return
			}
			if line.Step == "" && !yield(r.apply(line)) {
				return
			}
		}
		r.t.Fatalf("the recording has ended, want the step %q", step)
	}
}

func (r *replay) apply(line composetest.Line) Event {
	actor := line.Event.Actor
	e := Event{
		ID:           actor.ID,
		Action:       string(line.Event.Action),
		At:           line.At,
		Attributes:   actor.Attributes,
		IsStopSignal: slices.Contains([]string{"9", "15"}, actor.Attributes["signal"]),
	}
	r.RecordEvent(r.now, e)
	if line.Inspection == nil {
		r.Remove(r.now, e.ID)
	} else {
		in := composetest.Convert[Inspection](r.t, line.Inspection)
		in.IsJob = job.IsJob(in.Config.Labels)
		r.Observe(r.now, Read(&in))
	}
	r.UpdateDependsOn()
	return e
}

func (r *replay) finish(step string) {
	for range r.play(step) {
		r.Prune(r.now)
	}
}

func (r *replay) restartAgent() {
	next := NewTracker(composetest.Convert[Memory](r.t, r.Memory()))
	for _, s := range r.containers {
		next.Discover(r.now, s.Container)
	}
	next.UpdateDependsOn()
	r.Tracker = next
}

// newest returns the newest container of a service.
func (r *replay) newest(service string) *tracked {
	newest := &tracked{}
	for _, s := range r.containers {
		if s.Service == service && s.Kind == Service && s.createdAt.After(newest.createdAt) {
			newest = s
		}
	}
	return newest
}

// holdAfter returns the hold of web if nothing more happens for a while.
func (r *replay) holdAfter(delay time.Duration) plan.Hold {
	return r.Decide(r.now.Add(delay), r.newest("web").id).Hold
}
