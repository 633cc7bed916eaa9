package fsm

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// Calls finish in every way, and some responses expire. Every page size must give the same order as sorting.
func TestSelectFinishedPagesNewestFirst(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	m := New()
	apply := func(command raftcmd.Command) Result {
		now := m.nowMs + 1 + random.Int64N(2) - int64(random.IntN(2))
		results, _, _ := m.Apply(m.appliedIndex+1, raftcmd.Batch{NowUnixMs: now, Commands: []raftcmd.Command{command}})
		return results[0]
	}
	session := apply(raftcmd.OpenSession{Name: "edge", Incarnation: "a"}).IssuedID
	var finished []Call
	for i := range 200 {
		accept := raftcmd.Accept{ID: raftcmd.ID{1, byte(i)}, Function: []string{"f", "g"}[random.IntN(2)]}
		accept.ResponseRetentionMs = []uint64{0, 0, 20, 1e6}[random.IntN(4)]
		apply(accept)
		switch random.IntN(5) {
		case 0: // stays queued
		case 1:
			apply(raftcmd.Expire{ID: accept.ID})
		case 2:
			apply(raftcmd.Cancel{ID: accept.ID})
		default:
			apply(raftcmd.Grant{ID: accept.ID, Session: session})
			c, _ := m.Call(accept.ID)
			apply(raftcmd.Finish{ID: c.ID, Fence: c.Fence, Outcome: raftcmd.OutcomeSucceeded, Response: []byte("ok")})
		}
		apply(raftcmd.CollectGarbage{})
		if c, _ := m.Call(accept.ID); c.State == Succeeded || c.State == Cancelled {
			finished = append(finished, c)
		}
	}
	if m.callsByResponseExpiry.Len() == 0 {
		t.Fatal("no response is retained, but the test needs some")
	}
	slices.SortFunc(finished, func(a, b Call) int {
		return cmp.Or(cmp.Compare(b.FinishedUnixMs, a.FinishedUnixMs), cmp.Compare(b.Seq, a.Seq))
	})
	for _, function := range []string{"", "f", "unknown"} {
		want := slices.DeleteFunc(slices.Clone(finished), func(c Call) bool { return function != "" && c.Function != function })
		for _, limit := range []int{1, 7, 1000} {
			var got []Call
			page, _ := m.SelectFinished(function, raftcmd.ID{}, limit)
			for len(page) > 0 && len(got) <= len(want) {
				got = append(got, page...)
				page, _ = m.SelectFinished(function, page[len(page)-1].ID, limit)
			}
			if !slices.EqualFunc(got, want, func(a, b Call) bool { return a.ID == b.ID }) {
				t.Errorf("pages of %d for %q have %d calls, want %d in order", limit, function, len(got), len(want))
			}
		}
	}
	if _, ok := m.SelectFinished("", raftcmd.ID{9}, 1); ok {
		t.Error("an unknown cursor is accepted")
	}
}
