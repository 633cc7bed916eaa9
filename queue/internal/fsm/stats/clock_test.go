package stats

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestReportsAreCountedAfterClockRewind(t *testing.T) {
	w := newFixture(t)
	oneCall := &wire.StatsEntry{Function: "f", What: &wire.StatsEntry_Calls{Calls: &wire.StatsCalls{Calls: 1}}}
	termStart := &wire.StatsEntry{What: &wire.StatsEntry_Begins{Begins: &wire.StatsBeginning{}}}
	oneReplica := &wire.StatsEntry{Function: "f", What: &wire.StatsEntry_Level{Level: &wire.StatsLevel{Replicas: 1}}}
	correctTime := w.now
	w.now += 30 * 24 * hour
	w.report(1, termStart, oneReplica, oneCall)

	w.now = correctTime
	w.index++
	_, _, ops := w.machine.Apply(w.index, raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.RewindClock{ToUnixMs: correctTime}}})
	for _, op := range ops {
		if op.Bucket == fsm.BucketKind {
			w.records[string(op.Key[1:])] = op.Value
		}
	}
	loaded := w.reloadState()
	if !proto.Equal(loaded.meta, w.meta) || !proto.Equal(loaded.functions["f"].StatsFunction, w.functions["f"].StatsFunction) {
		t.Error("the records differ from the state")
	}
	if r := w.report(2, termStart, oneReplica, oneCall); r.Code != fsm.OK {
		t.Fatalf("a new scaler's report: %+v", r)
	}
	w.now += minute
	for r := range numRanges {
		if total := w.total("f", r); total.Calls != 1 || total.ReplicaMs != minute {
			t.Errorf("%s: %+v, want one call and one replica for a minute", r, total)
		}
	}
	if watched, awake := w.observedAndAwakeMs("f"); watched != minute || awake != minute {
		t.Errorf("watched for %d ms and awake for %d ms, want a minute", watched, awake)
	}
}
