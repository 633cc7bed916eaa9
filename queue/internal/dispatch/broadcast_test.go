package dispatch

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestWithheldBroadcastsWaitForCurrentEdge(t *testing.T) {
	fx := newFixture(t)
	fx.setFunction("f", 10, 10, "f-0")
	older := fx.connectEdge("older", 10)
	broadcasts := []raftcmd.ID{fx.acceptCall("f"), fx.acceptCall("f"), fx.acceptCall("f")}
	fx.proposeUntilIdle()
	for _, att := range fx.sendGrants(older) {
		fx.assigner.withholdBroadcast(att, fx.now)
	}
	call := fx.acceptCall("f")
	fx.proposeUntilIdle()
	fx.wantOnlyGrant(older, call)
	logIndex := fx.lastLogIndex
	fx.advanceClock(broadcastPostponement, older)
	if fx.lastLogIndex != logIndex {
		t.Errorf("log index while broadcasts wait = %d, want %d", fx.lastLogIndex, logIndex)
	}

	current := fx.connectEdge("current", 10)
	current.supportsBroadcasts = true
	fx.advanceClock(broadcastPostponement, older, current)
	grants := fx.sendGrants(current)
	if len(grants) != len(broadcasts) {
		t.Fatalf("the current edge got %d broadcasts, want %d", len(grants), len(broadcasts))
	}
	for i, grant := range grants {
		if grant.ID != broadcasts[i] {
			t.Errorf("grant %d is for message %s, want %s", i, grant.ID, broadcasts[i])
		}
		if grant.Attempts != 1 {
			t.Errorf("grant %d is for attempt %d, want 1", i, grant.Attempts)
		}
		fx.assigner.finishAttempt(grant, resultPrivatePath, fx.now)
	}
	fx.proposeUntilIdle()
	if got := len(fx.assigner.withheldBroadcasts); got != 0 {
		t.Errorf("the assigner remembers %d finished broadcasts, want 0", got)
	}
}
