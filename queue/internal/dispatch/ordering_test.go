package dispatch

import (
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestBlockedCallsAreNeitherDemandNorStall(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "", 0)
	fx.orderingKey = 1
	holder := fx.acceptCall("f")
	for range 100 {
		fx.acceptCall("f")
	}
	for _, wantStuck := range []bool{false, true} {
		fx.advanceClock(10*time.Second, edge)
		fx.respond(edge, fx.sendGrants(edge)[0], 500)
		fx.proposeUntilIdle()
		d := fx.demand()
		if d.GetQueued() != 0 {
			t.Errorf("Queued = %d, want 0", d.GetQueued())
		}
		if d.GetBlocked() != 100 {
			t.Errorf("Blocked = %d, want 100", d.GetBlocked())
		}
		if d.GetNextTryInMs() == 0 {
			t.Error("NextTryInMs = 0, want the time until the key's holder is retried")
		}
		if d.GetStall() != nil {
			t.Errorf("Stall = %v, want none", d.GetStall())
		}
		keys := fx.assigner.queues["f"].blockedKeys(fx.machine, fx.now)
		if len(keys) != 1 {
			t.Fatalf("blocked keys = %+v, want one", keys)
		}
		if keys[0].Holder.ID != holder {
			t.Errorf("the key is held by call %s, want %s", keys[0].Holder.ID, holder)
		}
		if keys[0].Blocked != 100 {
			t.Errorf("the key blocks %d calls, want 100", keys[0].Blocked)
		}
		if keys[0].IsStuck != wantStuck {
			t.Errorf("IsStuck = %t, want %t", keys[0].IsStuck, wantStuck)
		}
	}
	fx.commit(raftcmd.Cancel{ID: holder})
	if wait := fx.assigner.longestWaits(fx.machine, fx.now)["f"]; wait != 0 {
		t.Errorf("longest wait after the holder was cancelled = %s, want 0", wait)
	}
	if got := fx.demand().GetQueued(); got != 1 {
		t.Errorf("Queued after the holder was cancelled = %d, want 1", got)
	}
}

func TestRedriveOvertakesGrantThatIsBeingProposed(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "", 0)
	fx.orderingKey = 1
	ids := []raftcmd.ID{fx.acceptCall("f"), fx.acceptCall("f")}
	fx.commit(raftcmd.Expire{ID: ids[0]})
	b := fx.assigner.takeBatch(fx.now)
	fx.commit(raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "f", ID: ids[0]}})
	fx.assigner.onBatchCommitted(b, fx.commit(b.commands...), fx.now)
	for i, id := range ids {
		if got := fx.completeAfter(0, edge); got != 1 {
			t.Fatalf("%d attempts in round %d, want 1", got, i)
		}
		fx.wantState("the call whose turn it was", id, fsm.Succeeded)
	}
}

func TestOrphansOfOneKeyEndInOneRound(t *testing.T) {
	t.Parallel()
	fx, edge := newRateFixture(t, "", 0)
	fx.orderingKey = 1
	ids := []raftcmd.ID{fx.acceptCall("gone"), fx.acceptCall("gone"), fx.acceptCall("gone")}
	fx.advanceClock(fx.assigner.limits.OrphanedCallTimeout, edge)
	fx.assigner.expireOrphans(map[raftcmd.ID]bool{ids[0]: true}, fx.now)
	fx.proposeUntilIdle()
	last := fx.wantState("the last call of the key", ids[2], fsm.Dead)
	if want := fx.getCall(ids[0]).LastError; last.LastError != want {
		t.Errorf("LastError of the last call = %q, want that of the first, %q", last.LastError, want)
	}
}

func TestMemoryPerOrderingKey(t *testing.T) {
	testkit.SkipIfShort(t)
	testkit.SkipUnderRace(t) // the detector distorts memory use
	count := uint64(62_500)
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		count = 1_000_000
	}
	heapWith := func(keyStep uint64) float64 {
		fx := newFixture(t)
		for range count {
			fx.orderingKey += keyStep
			fx.acceptCall("f")
		}
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		runtime.KeepAlive(fx)
		return float64(stats.HeapAlloc)
	}
	perKey := (heapWith(1) - heapWith(0)) / float64(count)
	t.Logf("%.0f bytes for each of %d keys on the leader", perKey, count)
	if perKey > 100 {
		t.Errorf("a key takes %.0f bytes, want at most 100", perKey)
	}
}
