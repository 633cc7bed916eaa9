package fsm

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestExcerptLastsAsLongAsItsDeadLetter(t *testing.T) {
	t.Parallel()
	m := New()
	store := memStore{}
	id := raftcmd.ID{1}
	apply := func(c raftcmd.Command, wantPayloads int) uint64 {
		t.Helper()
		results, _, ops := m.Apply(m.AppliedIndex()+1, raftcmd.Batch{NowUnixMs: 1, Commands: []raftcmd.Command{c}})
		store.applyOps(ops)
		loaded, err := Load(m.AppliedIndex(), store.forEachRecord)
		if err != nil {
			t.Fatalf("loading the state after %+v: %v", c, err)
		}
		if loaded.Hash() != m.Hash() {
			t.Fatalf("after %+v: hash of the loaded state = %x, want %x", c, loaded.Hash(), m.Hash())
		}
		usage := m.TotalUsage() // each payload has one byte
		if n := len(store[BucketPayload]); n != wantPayloads {
			t.Fatalf("after %+v: %d payloads are stored, want %d", c, n, wantPayloads)
		}
		if usage.Bytes != uint64(wantPayloads) {
			t.Fatalf("after %+v: %d bytes are used, want %d", c, usage.Bytes, wantPayloads)
		}
		// The excerpt must not count as a result for the caller.
		if call, _ := m.Call(id); call.ResponseExpiresUnixMs != 0 {
			t.Fatalf("after %+v: ResponseExpiresUnixMs = %d, want 0", c, call.ResponseExpiresUnixMs)
		}
		if usage.ResponseBytes != 0 {
			t.Fatalf("after %+v: ResponseBytes = %d, want 0", c, usage.ResponseBytes)
		}
		return results[0].IssuedID
	}
	session := apply(raftcmd.OpenSession{Name: "edge", Incarnation: "1", Kind: 1}, 0)
	fail := func(isExcerpt bool, wantPayloads int) {
		t.Helper()
		fence := apply(raftcmd.Grant{ID: id, Session: session}, 1)
		apply(raftcmd.Finish{
			ID:        id,
			Fence:     fence,
			Outcome:   raftcmd.OutcomeDead,
			Response:  []byte("r"),
			IsExcerpt: isExcerpt,
		}, wantPayloads)
	}
	selector := raftcmd.DeadLetterSelector{Function: "f", ID: id}
	apply(raftcmd.Accept{ID: id, Function: "f", Payload: []byte("p"), External: true}, 1)
	fail(true, 2)
	apply(raftcmd.Redrive{DeadLetterSelector: selector}, 1)
	fail(false, 1)
	apply(raftcmd.Redrive{DeadLetterSelector: selector}, 1)
	fail(true, 2)
	apply(raftcmd.Purge{DeadLetterSelector: selector}, 0)
}
