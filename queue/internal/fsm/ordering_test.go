package fsm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// checkOrderingKeys compares the holders of keys with their definition.
func checkOrderingKeys(m *Machine) error {
	type functionKey struct {
		function string
		key      uint64
	}
	callsByKey := map[functionKey][]Call{}
	for c := range m.UnfinishedCalls() {
		if key := (functionKey{c.Function, c.OrderingKey}); c.OrderingKey != 0 {
			callsByKey[key] = append(callsByKey[key], c)
		}
	}
	for key, calls := range callsByKey {
		want := calls[0].ID
		for _, c := range calls {
			if c.Fence != 0 {
				want = c.ID
			}
		}
		holder, blocked, _ := m.KeyHolder(key.function, key.key)
		if holder != want {
			return fmt.Errorf("the key is held by %s, want %s, of %+v", holder, want, calls)
		}
		if blocked != len(calls)-1 {
			return fmt.Errorf("the key blocks %d calls, want %d, of %+v", blocked, len(calls)-1, calls)
		}
		for _, c := range calls {
			if wantBlocked := c.ID != want; c.IsBlocked != wantBlocked {
				return fmt.Errorf("IsBlocked of call %s = %t, want %t", c.ID, c.IsBlocked, wantBlocked)
			}
		}
	}
	held := 0
	for _, f := range m.functions {
		held += len(f.keys.holders)
	}
	if held != len(callsByKey) {
		return fmt.Errorf("%d keys are held, want %d", held, len(callsByKey))
	}
	return nil
}

// A few calls of one key keep failing and being redriven. The changes must tell watchers which of them are blocked.
func TestOrderingKeySurvivesRedrivesAndRestarts(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	m := New()
	store := memStore{}
	isBlocked := map[raftcmd.ID]bool{}
	apply := func(command raftcmd.Command) Result {
		results, changes, ops := m.Apply(m.appliedIndex+1, raftcmd.Batch{NowUnixMs: 1, Commands: []raftcmd.Command{command}})
		store.applyOps(ops)
		for _, c := range changes {
			if c.WasBlocked != isBlocked[c.Call.ID] {
				t.Fatalf("WasBlocked = %t, want %t: a change is missing before %+v", c.WasBlocked, isBlocked[c.Call.ID], c)
			}
			isBlocked[c.Call.ID] = c.Call.IsBlocked
		}
		if err := checkOrderingKeys(m); err != nil {
			t.Fatalf("after %+v: %v", command, err)
		}
		return results[0]
	}
	session := apply(raftcmd.OpenSession{Name: "edge", Incarnation: "a"}).IssuedID
	redrive := func(id raftcmd.ID) raftcmd.Command {
		return raftcmd.Redrive{DeadLetterSelector: raftcmd.DeadLetterSelector{Function: "f", ID: id}}
	}
	for range 10_000 {
		c, _ := m.Call(raftcmd.ID{byte(1 + random.IntN(5))})
		apply([]raftcmd.Command{
			raftcmd.Accept{ID: raftcmd.ID{byte(1 + random.IntN(5))}, Function: "f", OrderingKey: 1},
			raftcmd.Grant{ID: c.ID, Session: session}, raftcmd.Expire{ID: c.ID}, redrive(c.ID),
			raftcmd.Finish{ID: c.ID, Fence: c.Fence, Outcome: raftcmd.OutcomeRetry + raftcmd.Outcome(random.IntN(5))},
		}[random.IntN(5)])
		if random.IntN(30) == 0 {
			loaded, err := Load(m.appliedIndex, store.forEachRecord)
			if err != nil {
				t.Fatalf("loading the state: %v", err)
			}
			if loaded.Hash() != m.Hash() {
				t.Fatalf("hash of the loaded state = %x, want %x", loaded.Hash(), m.Hash())
			}
			m = loaded
		}
	}
	for i := range byte(3) {
		apply(raftcmd.Accept{ID: raftcmd.ID{10 + i}, Function: "f", OrderingKey: 2})
	}
	for range 5 * minEntriesToCompact {
		apply(raftcmd.Expire{ID: raftcmd.ID{12}})
		apply(redrive(raftcmd.ID{12}))
	}
	if n := m.functions["f"].keys.blocked[2].entries.Len(); n > 2*minEntriesToCompact {
		t.Errorf("two blocked calls have %d entries, want at most %d", n, 2*minEntriesToCompact)
	}
}
