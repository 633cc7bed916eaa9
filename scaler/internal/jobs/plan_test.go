package jobs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
)

var now = time.Date(2026, 12, 18, 12, 0, 0, 0, time.UTC)

// formatPlan renders a plan on one line: +Begin ?Start =Ended ~Cancel <Requeue -Drop !Wake [Waiting].
func formatPlan(p Plan) string {
	var parts []string
	add := func(sign, name string) { parts = append(parts, sign+name) }
	for _, run := range p.ToBegin {
		add("+", run.Name)
	}
	for _, run := range p.ToStart {
		add("?", run.Name)
	}
	for _, run := range p.ToMarkEnded {
		add("=", run.Name)
	}
	for _, run := range p.ToMarkCancelled {
		add("~", run.Name)
	}
	for _, run := range p.ToRequeue {
		add("<", run.Name)
	}
	for _, name := range p.ToRemove {
		add("-", name)
	}
	for _, name := range p.FunctionsToWake {
		add("!", name)
	}
	for _, name := range slices.Sorted(func(yield func(string) bool) {
		for name := range p.WaitReasons {
			if !yield(name) {
				return
			}
		}
	}) {
		add("", "["+name+"]")
	}
	return strings.Join(parts, " ")
}

func queued(name string) Run {
	return Run{Name: name, Job: "j", Spec: job.Run{TtlSecondsAfterFinished: 60}}
}
func begun(name string) Run { r := queued(name); r.HasBegun = true; return r }
func ended(name string, ago time.Duration) Run {
	r := begun(name)
	r.HasEnded, r.EndedAt = true, now.Add(-ago)
	return r
}
func cancelled(r Run) Run { r.CancelRequested = true; return r }
func withDependencies(r Run, functions ...string) Run {
	r.Spec.DependsOn = functions
	return r
}
func withImage(r Run, image string) Run { r.Spec.Image = image; return r }

func observed(name string, phase orchestrator.RunPhase) orchestrator.Run {
	return orchestrator.Run{Name: name, Phase: phase}
}

func TestPlans(t *testing.T) {
	const running, failed = orchestrator.RunRunning, orchestrator.RunFailed
	noImage := orchestrator.Run{Name: "a", NoImage: true}
	for _, c := range []struct {
		name   string
		runs   []Run
		seen   []orchestrator.Run
		images map[string]ImageBackoff
		want   string
	}{
		{"two may run at once", []Run{queued("a"), queued("b"), queued("c")}, nil, nil, "+a +b [c]"},
		{"a run holds its slot until its end is in the log", []Run{begun("a"), begun("b"), queued("c")}, []orchestrator.Run{
			observed("a", failed), observed("b", running),
		}, nil, "=a [c]"},
		{"a begun run unknown to the orchestrator is started again",
			[]Run{begun("a"), begun("b")}, []orchestrator.Run{observed("b", running)}, nil, "?a"},
		{"an ended run is kept for its TTL", []Run{
			ended("a", 59*time.Second), ended("b", 61*time.Second),
		}, []orchestrator.Run{observed("a", failed), observed("b", failed)}, nil, "-b"},
		{"what the queue has forgotten is dropped", nil, []orchestrator.Run{observed("a", running)}, nil, "-a"},
		{"a cancelled run is ended first",
			[]Run{cancelled(begun("a"))}, []orchestrator.Run{observed("a", running)}, nil, "-a"},
		{"a cancelled run is recorded once it has stopped", []Run{cancelled(begun("a")), cancelled(begun("b"))},
			[]orchestrator.Run{observed("b", failed)}, nil, "~a ~b"},
		{"a dependency is woken and waited for", []Run{withDependencies(queued("a"), "up", "down")}, nil, nil,
			"!up !down [a]"},
		{"a run waiting for a dependency is not overtaken", []Run{withDependencies(queued("a"), "down"), queued("b")}, nil,
			nil, "!down [a] [b]"},
		{"a run keeps its dependencies awake",
			[]Run{withDependencies(begun("a"), "up")}, []orchestrator.Run{observed("a", running)}, nil, "!up"},
		{"a run without its image releases its slot", []Run{begun("a"), queued("b")}, []orchestrator.Run{noImage},
			nil, "+b <a"},
		{"an unavailable image blocks only the runs that need it", []Run{
			withImage(queued("a"), "x"), withImage(queued("b"), "y"),
		}, nil,
			map[string]ImageBackoff{"x": {Failures: 1, RetryAt: now.Add(time.Second)}}, "+b [a]"},
		{"one run tries the image again", []Run{
			withImage(queued("a"), "x"), withImage(queued("b"), "x"),
		}, nil, map[string]ImageBackoff{"x": {Failures: 1, RetryAt: now}}, "+a [b]"},
		{"a job without a configuration waits", []Run{{Name: "a", Job: "gone"}}, nil, nil, "[a]"},
	} {
		f := PlanInput{
			Now: now, Runs: c.runs, ImageBackoffs: c.images, Jobs: map[string]job.Configuration{"j": {NumberParallelJob: 2}},
			ObservedRuns: map[string]orchestrator.Run{}, IsFunctionReady: func(function string) bool { return function != "down" },
		}
		for _, run := range c.seen {
			f.ObservedRuns[run.Name] = run
		}
		if got := formatPlan(NewPlan(f)); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestViewKeepsJobsWhenWatchIsLost(t *testing.T) {
	v := newOrchestratorCache()
	v.ResetRuns([]orchestrator.Job{{Name: "j"}}, nil)
	v.RunsLost(orchestrator.ErrUnreachable)
	if jobs, _, _, synced := v.snapshot(); jobs["j"].Name != "j" || synced {
		t.Errorf("jobs %v, synced %t", jobs, synced)
	}
}

func TestImageBackoffDoubles(t *testing.T) {
	var image ImageBackoff
	var pauses []string
	for range 7 {
		image = image.AfterFailure(now, "no such image")
		pauses = append(pauses, fmt.Sprint(image.RetryAt.Sub(now)))
	}
	if got := strings.Join(pauses, " "); got != "10s 20s 40s 1m20s 2m40s 5m0s 5m0s" {
		t.Error(got)
	}
}
