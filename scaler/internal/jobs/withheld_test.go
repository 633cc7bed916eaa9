package jobs

import (
	"maps"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

func TestWithheldJobsAreNeitherPublishedNorStopped(t *testing.T) {
	withheldNamespace := "pr-7"
	term := New(Options{IsWithheld: func(namespace string) bool { return namespace == withheldNamespace }}).newLeaderTerm()
	pass := func(wantResend bool, want ...string) {
		t.Helper()
		jobs, runs := map[string]orchestrator.Job{}, map[string]orchestrator.Run{}
		for _, name := range []string{"seed", "seed.pr-7", "seed.prod"} {
			jobs[name] = orchestrator.Job{Name: name}
			runs[name] = orchestrator.Run{Job: name}
		}
		term.sentJobsVersion = 1
		term.withhold(jobs, runs)
		gotJobs, gotRuns := slices.Sorted(maps.Keys(jobs)), slices.Sorted(maps.Keys(runs))
		if !slices.Equal(gotJobs, want) || !slices.Equal(gotRuns, want) {
			t.Errorf("jobs = %q and observed runs = %q, want %q", gotJobs, gotRuns, want)
		}
		if got := term.sentJobsVersion == 0; got != wantResend {
			t.Errorf("the jobs are sent again = %v, want %v", got, wantResend)
		}
	}
	pass(true, "seed", "seed.prod")
	pass(false, "seed", "seed.prod")
	withheldNamespace = ""
	pass(true, "seed", "seed.pr-7", "seed.prod")
}
