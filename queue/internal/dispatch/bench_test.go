package dispatch

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// BenchmarkNewLeaderWithAMillionCalls measures building an assigner, the leader's in-memory scheduler, when a
// million calls are queued.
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
		// The arguments after the time are a lookup that finds no function, true for "the list of functions
		// is fully loaded", and zero Limits.
		newAssigner(m, time.Now(), func(string) (Function, bool) { return Function{}, false }, true, Limits{})
	}
}

// BenchmarkCallLifecycle measures accepting, granting and finishing one call, without a Raft log or network. A grant
// permits an edge to deliver the call to a replica.
func BenchmarkCallLifecycle(b *testing.B) {
	fx := newFixture(b)
	// The function, its one replica "f-0" and the edge each allow 1000 concurrent calls.
	fx.setFunction("f", 1000, 1000, "f-0")
	edge := fx.connectEdge("edge-0", 1000)
	b.ReportAllocs()
	for b.Loop() {
		// proposeUntilIdle commits the assigner's pending commands: first the call's grant, then its result.
		fx.acceptCall("f")
		fx.proposeUntilIdle()
		for _, grant := range fx.sendGrants(edge) {
			fx.respond(edge, grant, 200)
		}
		fx.proposeUntilIdle()
	}
}
