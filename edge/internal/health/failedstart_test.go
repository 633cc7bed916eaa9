package health

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestFailedStartIsOnlyANote(t *testing.T) {
	t.Parallel()
	start := function.FailedStart{Cause: function.CauseOOMKilled, Detail: "code 137"}
	check := checkFunctions(&Installation{
		FailedStarts: []FailedStart{{Function: "asleep", FailedStart: start}, {Function: "crashing", FailedStart: start}},
		Issues:       []Issue{{Kind: Crashing, Function: "crashing"}},
	}, time.Time{})
	if len(check.Issues) > 0 {
		t.Errorf("issues of checkFunctions() = %+v, want none", check.Issues)
	}
	if want := "asleep failed (OOMKilled)"; len(check.Notes) != 1 || !strings.Contains(check.Notes[0].Text, want) {
		t.Errorf("notes of checkFunctions() = %+v, want one, with %q", check.Notes, want)
	}
}

func TestWakeIsAdvisedOnlyIfItWouldStartTheFunction(t *testing.T) {
	t.Parallel()
	for _, canWake := range []bool{true, false} {
		notes := describeFailedStarts(&Installation{FailedStarts: []FailedStart{{Function: "api", CannotWake: !canWake}}})
		if got := strings.Contains(notes[0].Remedy, "slimfaas wake"); got != canWake {
			t.Errorf("remedy %q advises a wake: %t, want %t", notes[0].Remedy, got, canWake)
		}
	}
}
