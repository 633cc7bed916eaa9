package dispatch

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func (fx *fixture) setRetryDelays(seconds ...int) {
	fx.functions["f"].Spec.Configuration.DefaultAsync.TimeoutRetries = seconds
}

func (fx *fixture) dropConnections(edge *session, attempts ...*attempt) {
	for _, att := range attempts {
		fx.report(edge, att, noResponse(wire.ReasonConnectionClosed))
		fx.proposeUntilIdle()
	}
}

// wantGrants checks the number of the next grants, and how long they take.
func (fx *fixture) wantGrants(edge *session, count int, after time.Duration) []*attempt {
	fx.t.Helper()
	start := fx.now
	grants := fx.awaitGrants(edge, time.Hour)
	if len(grants) != count {
		fx.t.Fatalf("got %d grants after %s, want %d", len(grants), fx.now.Sub(start), count)
	}
	if waited := fx.now.Sub(start); waited != after {
		fx.t.Fatalf("the grants came after %s, want %s", waited, after)
	}
	return grants
}

func TestLostCallsAreRetriedApartFromThirdAttempt(t *testing.T) {
	t.Parallel()
	fx, edge, _ := newSingleReplica(t, 5, 3)
	fx.setRetryDelays(2, 4, 8)
	fx.dropConnections(edge, fx.wantGrants(edge, 3, 0)...)
	fx.dropConnections(edge, fx.wantGrants(edge, 3, 2*time.Second)...)
	fx.wantGrants(edge, 1, 4*time.Second)
	fx.acceptCall("f")
	fx.wantGrants(edge, 1, 0)
}

func TestWhatCountsAsCrash(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		reason                 string
		gap                    time.Duration
		changesLeader, isCrash bool
	}{
		"dropped together":   {reason: wire.ReasonConnectionReset, isCrash: true},
		"one result is slow": {reason: wire.ReasonConnectionReset, gap: 900 * time.Millisecond, isCrash: true},
		"dropped apart":      {reason: wire.ReasonConnectionReset, gap: 2 * time.Second},
		"new leader":         {reason: wire.ReasonConnectionReset, gap: 2 * time.Second, changesLeader: true, isCrash: true},
		"timeouts":           {reason: "no response in time"},
	} {
		fx, edge, _ := newSingleReplica(t, 5, 2)
		fx.setRetryDelays(10)
		attempts := fx.wantGrants(edge, 2, 0)
		fx.report(edge, attempts[0], noResponse(tc.reason))
		fx.advanceClock(tc.gap, edge)
		if tc.changesLeader {
			edge = fx.failOver(edge)
		}
		fx.report(edge, attempts[1], noResponse(tc.reason))
		fx.proposeUntilIdle()
		for i, att := range attempts {
			if isIsolated, _ := fx.assigner.queues["f"].needsIsolation(att.Seq); isIsolated != tc.isCrash {
				t.Errorf("%s: needsIsolation(call %d) = %t, want %t", name, i, isIsolated, tc.isCrash)
			}
		}
	}
}

func TestLastAttemptsWaitOnceForLongCall(t *testing.T) {
	t.Parallel()
	fx, edge, _ := newSingleReplica(t, 5, 3)
	fx.setRetryDelays(0)
	fx.dropConnections(edge, fx.wantGrants(edge, 3, 0)[1:]...)
	fx.advanceClock(crashSettleTime, edge)
	id := fx.acceptCall("f")
	for _, wait := range []time.Duration{5 * time.Second, 0} {
		last := fx.wantGrants(edge, 1, wait)[0]
		if last.ID == id {
			t.Fatal("a new call started on the reserved replica")
		}
		if stall := fx.assigner.demandSnapshot(fx.now)[0].GetStall(); stall.GetCause() != wire.StallIsolation {
			t.Errorf("cause of the stall = %q, want %q", stall.GetCause(), wire.StallIsolation)
		}
		fx.respond(edge, last, 200)
	}
	fx.wantGrants(edge, 1, 0)
}

func TestCancellingLostCallsFreesReservedReplica(t *testing.T) {
	t.Parallel()
	fx, edge, ids := newSingleReplica(t, 5, 3)
	fx.setRetryDelays(0)
	fx.dropConnections(edge, fx.wantGrants(edge, 3, 0)[:2]...)
	fx.advanceClock(time.Second, edge)
	fx.acceptCall("f")
	fx.proposeUntilIdle()
	if len(fx.sendGrants(edge)) > 0 {
		t.Fatal("a call started on the reserved replica")
	}
	fx.commit(raftcmd.Cancel{ID: ids[0]}, raftcmd.Cancel{ID: ids[1]})
	fx.wantGrants(edge, 1, 0)
}

func TestHeldKeysNeverPauseReplica(t *testing.T) {
	t.Parallel()
	fx, edge, _ := newSingleReplica(t, 5, 0)
	for _, key := range []uint64{1, 2, 3, 0, 0, 4, 5} {
		fx.orderingKey = key
		fx.acceptCall("f")
		fx.respondBusy(edge, fx.awaitGrants(edge, 10*time.Second)[0], 503, 5*time.Minute)
	}
}
