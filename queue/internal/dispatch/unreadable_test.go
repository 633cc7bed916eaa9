package dispatch

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

func TestCallWaitsForRepairUnlessItsPayloadIsLost(t *testing.T) {
	got := decideOutcome(0, retryPolicy{attemptCount: 1, maxAttempts: 1}, unreadableResult(statestore.ErrDamaged))
	if got.Outcome != raftcmd.OutcomePostponed {
		t.Errorf("damaged payload: Outcome = %v, want %v", got.Outcome, raftcmd.OutcomePostponed)
	}
	if want := unreadableRetryDelay.Milliseconds(); got.NextAttemptUnixMs != want {
		t.Errorf("damaged payload: NextAttemptUnixMs = %d, want %d", got.NextAttemptUnixMs, want)
	}
	got = decideOutcome(0, retryPolicy{attemptCount: 1, maxAttempts: 4}, unreadableResult(statestore.ErrLost))
	if got.Outcome != raftcmd.OutcomeDead {
		t.Errorf("lost payload: Outcome = %v, want %v", got.Outcome, raftcmd.OutcomeDead)
	}
	if want := "send the call again and purge"; !strings.Contains(got.Error, want) {
		t.Errorf("lost payload: Error = %q, want it to contain %q", got.Error, want)
	}
}
