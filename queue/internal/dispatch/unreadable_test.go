package dispatch

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

func TestCallWaitsForRepairUnlessItsPayloadIsLost(t *testing.T) {
	got := decideOutcome(0, retryPolicy{attemptCount: 1, maxAttempts: 1}, unreadableResult(statestore.ErrDamaged))
	if got.Outcome != raftcmd.OutcomePostponed || got.NextAttemptUnixMs != unreadableRetryDelay.Milliseconds() {
		t.Errorf("damaged: %+v", got)
	}
	got = decideOutcome(0, retryPolicy{attemptCount: 1, maxAttempts: 4}, unreadableResult(statestore.ErrLost))
	if got.Outcome != raftcmd.OutcomeDead || !strings.Contains(got.Error, "send the call again and purge") {
		t.Errorf("lost: %+v", got)
	}
}
