package cli

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestTextsChangeNoDecision(t *testing.T) {
	t.Parallel()
	decide := func(code function.ReasonCode, text string) string {
		state := sleepState{DecidedReplicas: new(1)}
		state.ReasonCode = code
		state.Reason = text
		state.WaitingFor = []string{text}
		state.Replicas.Requested = 1
		state.Replicas.Draining = 1
		state.Inputs.IdleTimeoutSeconds = 60
		state.Inputs.LastActiveAgoMs = new(int64(0))
		var listed listedFunction
		listed.State = "Starting"
		listed.ReasonCode = code
		listed.Reason = text
		return fmt.Sprintln(state.isOutcomeFinal(), state.describeState(""), state.sleepsInMs(), listed.needsExplanation())
	}
	for _, code := range []function.ReasonCode{function.CodeIdle, function.CodeSleepRequested, function.CodeCalls} {
		for _, text := range []string{function.ReasonIdle, "put to sleep by hand", "1 open on f-0"} {
			if got, want := decide(code, text), decide(code, rand.Text()); got != want {
				t.Errorf("%s with %q: %s, want %s", code, text, got, want)
			}
		}
	}
}

func TestFailedStartOfSleepingFunctionIsShown(t *testing.T) {
	t.Parallel()
	var result explanation
	result.LastFailedStart = function.FailedStart{Cause: function.CauseOOMKilled, Detail: "code 137\x1b"}
	var listed listedFunction
	listed.State = "Asleep"
	listed.LastFailedStart = result.LastFailedStart
	listing := &overview{Functions: []listedFunction{listed}}
	var ls, explain strings.Builder
	if err := listing.print(&ls, wire.Suggester{}); err != nil {
		t.Fatal(err)
	}
	if err := result.print(&explain, listing, wire.Suggester{}); err != nil {
		t.Fatal(err)
	}
	for _, output := range []string{ls.String(), explain.String()} {
		if !strings.Contains(output, "(OOMKilled): code 137") || strings.Contains(output, "\x1b") {
			t.Errorf("the output is:\n%s", output)
		}
	}
}
