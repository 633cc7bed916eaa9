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

// formatPlan renders a plan on one line. Each name has a prefix for its list: + ToMarkBegunAndStart, ? ToRetryStart, =
// ToMarkEnded, ~ ToMarkCancelled, < ToRequeue, - ToRemove and ! FunctionsToWake. Waiting runs are in
// brackets.
func formatPlan(p Plan) string {
	var parts []string
	add := func(sign, name string) { parts = append(parts, sign+name) }
	for _, run := range p.ToMarkBegunAndStart {
		add("+", run.Name)
	}
	for _, run := range p.ToRetryStart {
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

func queuedRun(name string) Run {
	return Run{Name: name, Job: "j", Spec: job.Run{TtlSecondsAfterFinished: 60}}
}
func begunRun(name string) Run { r := queuedRun(name); r.HasBegun = true; return r }
func endedRun(name string, ago time.Duration) Run {
	r := begunRun(name)
	r.HasEnded, r.EndedAt = true, now.Add(-ago)
	return r
}
func cancelled(r Run) Run { r.CancelRequested = true; return r }
func withDependencies(r Run, functions ...string) Run {
	r.Spec.DependsOn = functions
	return r
}
func withImage(r Run, image string) Run { r.Spec.Image = image; return r }

func observedRun(name string, phase orchestrator.RunPhase) orchestrator.Run {
	return orchestrator.Run{Name: name, Phase: phase}
}

func TestPlans(t *testing.T) {
	const running, failed = orchestrator.RunRunning, orchestrator.RunFailed
	noImage := orchestrator.Run{Name: "a", ImageUnavailable: true}
	for _, c := range []struct {
		name          string
		runs          []Run
		observed      []orchestrator.Run
		imageBackoffs map[string]ImageBackoff
		want          string
	}{
		{"two may run at once", []Run{queuedRun("a"), queuedRun("b"), queuedRun("c")}, nil, nil, "+a +b [c]"},
		{"a run holds its slot until the queue records its end", []Run{begunRun("a"), begunRun("b"), queuedRun("c")},
			[]orchestrator.Run{
				observedRun("a", failed), observedRun("b", running),
			}, nil, "=a [c]"},
		{"a begun run unknown to the orchestrator is started again",
			[]Run{begunRun("a"), begunRun("b")}, []orchestrator.Run{observedRun("b", running)}, nil, "?a"},
		{"an ended run is kept for its TTL", []Run{
			endedRun("a", 59*time.Second), endedRun("b", 61*time.Second),
		}, []orchestrator.Run{observedRun("a", failed), observedRun("b", failed)}, nil, "-b"},
		{"a run unknown to the queue is removed", nil, []orchestrator.Run{observedRun("a", running)}, nil, "-a"},
		{"a cancelled run is stopped first",
			[]Run{cancelled(begunRun("a"))}, []orchestrator.Run{observedRun("a", running)}, nil, "-a"},
		{"a cancelled run is recorded once it has stopped", []Run{cancelled(begunRun("a")), cancelled(begunRun("b"))},
			[]orchestrator.Run{observedRun("b", failed)}, nil, "~a ~b"},
		{"a dependency is woken and waited for", []Run{withDependencies(queuedRun("a"), "up", "down")}, nil, nil,
			"!up !down [a]"},
		{"a run waiting for a dependency is not overtaken", []Run{
			withDependencies(queuedRun("a"), "down"), queuedRun("b"),
		}, nil,
			nil, "!down [a] [b]"},
		{"a run keeps its dependencies awake",
			[]Run{withDependencies(begunRun("a"), "up")}, []orchestrator.Run{observedRun("a", running)}, nil, "!up"},
		{"a run without its image releases its slot", []Run{begunRun("a"), queuedRun("b")}, []orchestrator.Run{noImage},
			nil, "+b <a"},
		{"an unavailable image blocks only the runs that need it", []Run{
			withImage(queuedRun("a"), "x"), withImage(queuedRun("b"), "y"),
		}, nil,
			map[string]ImageBackoff{"x": {Failures: 1, RetryAt: now.Add(time.Second)}}, "+b [a]"},
		{"one run tries the image again", []Run{
			withImage(queuedRun("a"), "x"), withImage(queuedRun("b"), "x"),
		}, nil, map[string]ImageBackoff{"x": {Failures: 1, RetryAt: now}}, "+a [b]"},
		{"a job without a configuration waits", []Run{{Name: "a", Job: "gone"}}, nil, nil, "[a]"},
	} {
		input := PlanInput{
			Now:             now,
			Runs:            c.runs,
			ImageBackoffs:   c.imageBackoffs,
			Jobs:            map[string]job.Configuration{"j": {NumberParallelJob: 2}},
			ObservedRuns:    map[string]orchestrator.Run{},
			IsFunctionReady: func(function, _ string) bool { return function != "down" },
		}
		for _, run := range c.observed {
			input.ObservedRuns[run.Name] = run
		}
		if got := formatPlan(NewPlan(input)); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

func TestCacheKeepsJobsWhenWatchIsLost(t *testing.T) {
	cache := newOrchestratorCache()
	cache.ResetRuns([]orchestrator.Job{{Name: "j"}}, nil)
	cache.RunWatchLost(orchestrator.ErrUnreachable)
	if jobs, _, _, synced := cache.snapshot(); jobs["j"].Name != "j" || synced {
		t.Errorf("jobs %v, synced %t", jobs, synced)
	}
}

func TestImageBackoffDoubles(t *testing.T) {
	var backoff ImageBackoff
	var delays []string
	for range 7 {
		backoff = backoff.AfterFailure(now, "no such image")
		delays = append(delays, fmt.Sprint(backoff.RetryAt.Sub(now)))
	}
	if got, want := strings.Join(delays, " "), "10s 20s 40s 1m20s 2m40s 5m0s 5m0s"; got != want {
		t.Errorf("delays after 7 failures = %s, want %s", got, want)
	}
}

func TestPlanTellsDependenciesInUseFromAwaitedOnes(t *testing.T) {
	t.Parallel()
	needs := func(functions ...string) job.Run { return job.Run{DependsOn: functions} }
	plan := NewPlan(PlanInput{
		Now:             now,
		IsFunctionReady: func(name, _ string) bool { return name != "asleep" },
		Jobs:            map[string]job.Configuration{"next": {NumberParallelJob: 1}, "later": {NumberParallelJob: 1}},
		Runs: []Run{
			{Name: "1", Job: "done", HasEnded: true, Spec: needs("unused")},
			{Name: "2", Job: "now", HasBegun: true, Spec: needs("a")},
			{Name: "3", Job: "next", Spec: needs("b")},
			{Name: "4", Job: "later", Spec: needs("a", "asleep")},
		},
	})
	if got, want := fmt.Sprint(plan.Dependencies), "map[a:now asleep: b:next]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestInterruptedRunWaitsForItsJobAndDependencies(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		job, dependency string
		isCancelled     bool
		wantPlan        string
		wantInUse       bool // an exclusive group then holds back the runs that wait for the dependency
	}{
		"everything is ready":     {"j", "up", false, "?a !up", true},
		"the dependency is down":  {"j", "down", false, "!down [a]", false},
		"the job is gone":         {"gone", "up", false, "[a]", false},
		"cancelled while waiting": {"gone", "down", true, "~a", false},
	} {
		run := withDependencies(begunRun("a"), c.dependency)
		run.Job = c.job
		run.HasStarted = true
		run.Spec.BackoffLimit = 1
		run.CancelRequested = c.isCancelled
		plan := NewPlan(PlanInput{
			Runs:            []Run{run},
			Jobs:            map[string]job.Configuration{"j": {NumberParallelJob: 1}},
			IsFunctionReady: func(function, _ string) bool { return function == "up" },
		})
		if got := formatPlan(plan); got != c.wantPlan {
			t.Errorf("%s: plan = %q, want %q", name, got, c.wantPlan)
		}
		if got := plan.Dependencies[c.dependency] != ""; got != c.wantInUse {
			t.Errorf("%s: dependency in use = %t, want %t", name, got, c.wantInUse)
		}
	}
}
