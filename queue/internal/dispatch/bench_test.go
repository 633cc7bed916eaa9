package dispatch

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// BenchmarkNewLeaderWithAMillionCalls measures building an assigner when a million calls are queued.
func BenchmarkNewLeaderWithAMillionCalls(b *testing.B) {
	m := fsm.New()
	for i := range 1000 {
		var batch raftcmd.Batch
		for j := range 1000 {
			var id raftcmd.ID
			binary.BigEndian.PutUint64(id[8:], uint64(i*1000+j))
			batch.Commands = append(batch.Commands, raftcmd.Accept{ID: id, Function: "f"})
		}
		m.Apply(uint64(i+1), batch)
	}
	b.ReportAllocs()
	for b.Loop() {
		newAssigner(m, time.Now(), func(string) (Function, bool) { return Function{}, false }, true, Limits{})
	}
}

// BenchmarkCallLifecycle measures accepting, granting and finishing one call, without a Raft log or network.
func BenchmarkCallLifecycle(b *testing.B) {
	fx := newFixture(b)
	fx.setFunction("f", 1000, 1000, "f-0")
	edge := fx.connectEdge("edge-0", 1000)
	b.ReportAllocs()
	for b.Loop() {
		fx.acceptCall("f")
		fx.proposeUntilIdle()
		for _, grant := range fx.sendGrants(edge) {
			fx.respond(edge, grant, 200)
		}
		fx.proposeUntilIdle()
	}
}
