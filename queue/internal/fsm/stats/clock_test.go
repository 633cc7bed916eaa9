package stats

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestReportsAreCountedAfterClockRewind(t *testing.T) {
	fx := newFixture(t)
	oneCall := &wire.StatsEntry{Function: "f", What: &wire.StatsEntry_Calls{Calls: &wire.StatsCalls{Calls: 1}}}
	// A scaler's report starts with termStart when it has just become the leader. A Level is a replica count.
	termStart := &wire.StatsEntry{What: &wire.StatsEntry_Begins{Begins: &wire.StatsBeginning{}}}
	oneReplica := &wire.StatsEntry{Function: "f", What: &wire.StatsEntry_Level{Level: &wire.StatsLevel{Replicas: 1}}}
	// Sender 1 reports while the clock is 30 days ahead. The clock is then corrected, and sender 2 reports.
	correctMs := fx.nowMs
	fx.nowMs += 30 * 24 * hourMs
	fx.report(1, termStart, oneReplica, oneCall)

	fx.nowMs = correctMs
	fx.entryIndex++
	_, _, ops := fx.machine.Apply(fx.entryIndex, raftcmd.Batch{
		Commands: []raftcmd.Command{raftcmd.RewindClock{ToUnixMs: correctMs}},
	})
	for _, op := range ops {
		if op.Bucket == fsm.BucketKindRecords {
			fx.records[string(op.Key[1:])] = op.Value
		}
	}
	// The state rebuilt from the stored records must equal the one in memory, which fx embeds.
	loaded := fx.reloadState()
	if !proto.Equal(loaded.meta, fx.meta) {
		t.Errorf("reloaded metadata = %v, want %v", loaded.meta, fx.meta)
	}
	if got, want := loaded.functions["f"].StatsFunction, fx.functions["f"].StatsFunction; !proto.Equal(got, want) {
		t.Errorf("reloaded function = %v, want %v", got, want)
	}
	if r := fx.report(2, termStart, oneReplica, oneCall); r.Code != fsm.OK {
		t.Fatalf("result of a new scaler's report = %+v, want code OK", r)
	}
	fx.nowMs += minuteMs
	// The ranges are the periods that statistics cover: the last hour and the last week. Sender 1's call now
	// lies in the future, so only sender 2's is counted.
	for r := range numRanges {
		total := fx.total("f", r)
		if total.Calls != 1 {
			t.Errorf("%s: Calls = %d, want 1", r, total.Calls)
		}
		if total.ReplicaMs != minuteMs {
			t.Errorf("%s: ReplicaMs = %d, want %d", r, total.ReplicaMs, minuteMs)
		}
	}
	// A function is observed while a scaler reports on it, and awake while it has replicas.
	observedMs, awakeMs := fx.observedAndAwakeMs("f")
	if observedMs != minuteMs {
		t.Errorf("observed for %d ms, want %d", observedMs, minuteMs)
	}
	if awakeMs != minuteMs {
		t.Errorf("awake for %d ms, want %d", awakeMs, minuteMs)
	}
}
