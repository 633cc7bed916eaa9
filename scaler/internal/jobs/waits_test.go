package jobs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/job"
)

func TestWaitOfOldestUnstartedRunIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		runs       []Run
		observed   orchestrator.Run // of the run "a", if it has a name
		startError string
		backoff    ImageBackoff
		want       string
	}{
		"running": {
			runs: []Run{begunRun("a")}, observed: orchestrator.Run{Name: "a", Phase: orchestrator.RunRunning, StartedAt: now},
		},
		"pending, with another behind it": {
			runs: []Run{begunRun("a"), queuedRun("b")}, observed: orchestrator.Run{Name: "a", Detail: "no Secret"},
			want: "false no Secret",
		},
		"not accepted": {runs: []Run{begunRun("a")}, startError: "exceeded quota", want: "false exceeded quota"},
		"in its init container": {
			runs: []Run{begunRun("a")}, observed: orchestrator.Run{Name: "a", IsInitializing: true}, want: "true",
		},
		"a starting dependency": {
			runs: []Run{withDependencies(queuedRun("a"), "starting")}, want: "true it is waiting for the function starting",
		},
		"a failed dependency beside it": {
			runs: []Run{withDependencies(queuedRun("a"), "starting", "failed")},
			want: "false it is waiting for the function failed",
		},
		"a dependency that starts for another attempt to get the image": {
			runs: []Run{withDependencies(queuedRun("a"), "starting")}, backoff: ImageBackoff{LastError: "gone"},
			want: "false it is waiting for the function starting",
		},
		"no image": {
			runs: []Run{queuedRun("a")}, backoff: ImageBackoff{RetryAt: now.Add(time.Minute), LastError: "gone"},
			want: "false its image is unavailable: gone",
		},
	} {
		in := PlanInput{
			Now:             now,
			Runs:            c.runs,
			Jobs:            map[string]job.Configuration{"j": {NumberParallelJob: 1}},
			IsFunctionReady: func(_, _ string) bool { return false },
		}
		if c.observed.Name != "" {
			in.ObservedRuns = map[string]orchestrator.Run{"a": c.observed}
		}
		if c.backoff.LastError != "" {
			in.ImageBackoffs = map[string]ImageBackoff{"": c.backoff}
		}
		term := &leaderTerm{
			Controller:  New(Options{IsStartingOrHeldBack: func(function string) bool { return function == "starting" }}),
			startErrors: map[string]string{"a": c.startError},
		}
		got := ""
		for _, wait := range term.trackWaits(in, NewPlan(in)) {
			got += fmt.Sprint(wait.GetExpected(), " ", wait.GetReason())
		}
		if strings.TrimSpace(got) != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWaitForNextAttemptIsMeasured(t *testing.T) {
	retrying := func(attempts int) orchestrator.Run {
		return orchestrator.Run{Phase: orchestrator.RunRetrying, Attempts: attempts, Detail: "no Secret"}
	}
	running := orchestrator.Run{Phase: orchestrator.RunRunning, Attempts: 3}
	stopping := running
	stopping.StopDeadline = now.Add(4 * time.Minute)
	initializing := retrying(2)
	initializing.IsInitializing = true
	run := begunRun("a")
	run.HasStarted = true
	term := &leaderTerm{Controller: New(Options{})}
	for _, step := range []struct {
		at       string
		observed orchestrator.Run
		want     string
	}{
		{"0s", retrying(1), "-10s no Secret"},
		{"50s", retrying(1), "40s no Secret"},
		{"1m", retrying(2), "-20s no Secret"}, // an attempt came and went between two passes
		{"1m50s", initializing, "0s expected"},
		{"2m40s", initializing, "0s expected"},
		{"3m", running, ""},
		{"3m50s", stopping, ""},
		{"4m10s", stopping, "-40s its pod has not stopped"},
		{"5m", retrying(3), "10s no Secret"},
		{"7m", retrying(3), "-40s no Secret"}, // this scaler has not looked in between
		{"7m1s", retrying(50), "-10m0s no Secret"},
		{"7m2s", orchestrator.Run{}, "-10s"}, // the platform has lost it
		{"7m3s", orchestrator.Run{Phase: orchestrator.RunFailed}, ""},
	} {
		offset, _ := time.ParseDuration(step.at)
		in := PlanInput{Now: now.Add(offset), Runs: []Run{run}, ObservedRuns: map[string]orchestrator.Run{"a": step.observed}}
		got := ""
		for _, wait := range term.trackWaits(in, NewPlan(in)) {
			got += fmt.Sprint(time.Duration(wait.GetWaitedMs())*time.Millisecond, " ", wait.GetReason())
			if wait.GetExpected() {
				got += "expected"
			}
		}
		if !strings.HasPrefix(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("at %s: got %q, want %q", step.at, got, step.want)
		}
	}
}
