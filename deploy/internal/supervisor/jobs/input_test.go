package jobs

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestRefusedInputFailsTheRunBeforeItStarts(t *testing.T) {
	t.Parallel()
	for want, request := range map[string]job.Request{
		"argument 2":          {Args: []string{"users", "--dry-run"}},
		"cannot set PS4":      {Environments: []job.Variable{{Name: "PS4", Value: "$(date)"}}},
		"cannot set BASH_ENV": {Environments: []job.Variable{{Name: "BASH_ENV", Value: "$(date)"}}},
	} {
		_, waitFor := startScriptRun(t, "refused", `echo "$1"`, request, func(r *Runner) {
			j := r.jobs["script"]
			j.MaxArgs = new(1)
			r.Replace(j)
		})
		run := waitFor(wire.LocalRunFailed)
		if run.Attempts != 0 {
			t.Errorf("Attempts for %+v = %d, want 0", request, run.Attempts)
		}
		if !strings.Contains(run.Detail, want) {
			t.Errorf("Detail = %q, want it to contain %q", run.Detail, want)
		}
	}
}

// A refused run ends while StartRun may still be returning.
func TestRefusedRunKeepsItsName(t *testing.T) {
	t.Parallel()
	request := job.Request{Environments: []job.Variable{{Name: "PS4", Value: "x"}}}
	for range 200 {
		r, _ := startScriptRun(t, "hasty", "true", request)
		r.runGoroutines.Wait()
		if run := r.runStates.Run("hasty"); run.State != wire.LocalRunFailed {
			t.Fatalf("the run is %+v, want it failed", run)
		}
	}
}

func TestCallerVariablesStayData(t *testing.T) {
	t.Parallel()
	const value = "$(echo a); `echo b` ${HOME} {port} '\"\n*"
	_, waitFor := startScriptRun(t, "data", `printf '%s%s' "$COLOUR" "$ENV"`,
		job.Request{Environments: []job.Variable{{Name: "COLOUR", Value: value}, {Name: "ENV", Value: value}}})
	if got := waitFor(wire.LocalRunSucceeded).Output; got != value+value {
		t.Errorf("Output = %q, want %q", got, value+value)
	}
}
