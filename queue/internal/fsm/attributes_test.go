package fsm

import (
	"maps"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

func TestAttributesLastAsLongAsTheirCall(t *testing.T) {
	t.Parallel()
	m := New()
	store := memStore{}
	id := raftcmd.ID{1}
	load := func(s memStore) *Machine {
		t.Helper()
		loaded, err := Load(m.AppliedIndex(), s.forEachRecord)
		if err != nil {
			t.Fatalf("loading the state: %v", err)
		}
		if loaded.Hash() != m.Hash() {
			t.Fatalf("hash of the loaded state = %x, want %x", loaded.Hash(), m.Hash())
		}
		return loaded
	}
	apply := func(c raftcmd.Command, want string) uint64 {
		t.Helper()
		results, _, ops := m.Apply(m.AppliedIndex()+1, raftcmd.Batch{NowUnixMs: 1, Commands: []raftcmd.Command{c}})
		store.applyOps(ops)
		for _, machine := range []*Machine{m, load(store)} {
			if call, _ := machine.Call(id); call.Attributes != want {
				t.Fatalf("attributes after %+v = %q, want %q", c, call.Attributes, want)
			}
		}
		return results[0].IssuedID
	}
	session := apply(raftcmd.OpenSession{Name: "edge", Incarnation: "1", Kind: 1}, "")
	apply(raftcmd.Accept{ID: id, Function: "f", Attributes: "first"}, "first")
	apply(raftcmd.Accept{ID: id, Function: "f", Attributes: "duplicate"}, "first")
	fence := apply(raftcmd.Grant{ID: id, Session: session}, "first")
	apply(raftcmd.Finish{ID: id, Fence: fence + 1, Outcome: raftcmd.OutcomeDead, Attributes: "stale"}, "first")
	apply(raftcmd.Finish{ID: id, Fence: fence, Outcome: raftcmd.OutcomeDead, Attributes: "second"}, "second")
	apply(raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "f", ID: id}}, "second")
	apply(raftcmd.Cancel{ID: id}, "second")

	seenByOlderRelease := maps.Clone(store)
	delete(seenByOlderRelease, BucketCallAttributes)
	load(seenByOlderRelease)

	leftByOlderRelease := maps.Clone(store[BucketCallAttributes])
	apply(raftcmd.CollectGarbage{FinishedBeforeUnixMs: 2}, "")
	if n := len(store[BucketCallAttributes]); n != 0 {
		t.Errorf("the store holds the attributes of %d calls after garbage collection, want 0", n)
	}
	if n := len(m.attributesBySeq); n != 0 {
		t.Errorf("the machine holds the attributes of %d calls after garbage collection, want 0", n)
	}
	store[BucketCallAttributes] = leftByOlderRelease
	if len(load(store).attributesBySeq) != 0 {
		t.Error("the attributes of a dropped call were loaded")
	}
}
