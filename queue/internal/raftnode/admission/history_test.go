package admission

import (
	"errors"
	"slices"
	"testing"
)

const restoredTerm = 1_700_000_000_000_000

// statusWithLog returns the status of a member whose entries have the given terms.
func statusWithLog(committed uint64, terms ...uint64) Status {
	s := Status{State: Admitted.String(), UnixMs: restoredTerm/1000 + 1, History: History{Committed: committed}}
	for i, term := range terms {
		s.History.Append(Span{Term: term, First: uint64(i + 1), Last: uint64(i + 1)})
		s.Term = term
	}
	return s
}

func TestCompareHistories(t *testing.T) {
	t.Parallel()
	with := func(s Status, change func(*Status)) Status {
		change(&s)
		return s
	}
	leading := func(s *Status) { s.LeadsRecipient = true }
	following := func(s *Status) { s.KnowsLeader = true }
	old := statusWithLog(3, 1, 2, 2)
	forked := statusWithLog(3, 1, 2, 3)
	restored := statusWithLog(3, 1, 2, restoredTerm)
	restored.History.Spans[1].IsRestorePoint = true
	olderRelease := func(state State, term uint64) Status {
		return Status{State: state.String(), Progress: Progress{Term: term}}
	}
	for name, c := range map[string]struct {
		own, peer     Status
		differ, stops bool
	}{
		"lagging":           {statusWithLog(2, 1, 2), with(forked, leading), false, false},
		"uncommitted entry": {statusWithLog(2, 1, 2, 2), with(forked, leading), false, false},
		"uncommitted entry of a higher term (figure 8 of the Raft paper)": {
			with(old, func(s *Status) { s.Term = 4 }), statusWithLog(2, 1, 2, 3), false, false,
		},
		"leader has not committed its entry": {old, with(statusWithLog(2, 1, 2, 3), leading), true, true},
		"neither has a leader":               {old, forked, true, false},
		"both have a leader":                 {with(old, following), with(forked, leading), true, false},
		"missed restore":                     {old, restored, true, true},
		"leader has missed a restore":        {restored, with(old, leading), true, false},
		"restore in the future":              {with(old, func(s *Status) { s.UnixMs -= 1000 }), restored, true, false},
		"older release":                      {old, olderRelease(Admitted, 2), false, false},
		"older release, not restored":        {restored, olderRelease(Unconfirmed, 2), true, false},
		"older release, restored":            {restored, olderRelease(Admitted, restoredTerm), false, false},
		"older release, rejoining":           {restored, olderRelease(Refilling, 0), false, false},
	} {
		n := &Node{Name: "a", State: Admitted}
		n.SetMembers([]Server{{"a", true}, {"b", true}, {"c", true}})
		differ, err := n.CompareHistories("b", c.own, c.peer, true)
		if differ != c.differ {
			t.Errorf("%s: histories differ = %t, want %t", name, differ, c.differ)
		}
		if (err != nil) != c.stops {
			t.Errorf("%s: CompareHistories() error = %v, want an error: %t", name, err, c.stops)
		}
		if err := n.CheckIncoming(VoteRequest, "b", DiskHealth{}); errors.Is(err, ErrHistoriesDiffer) != c.differ {
			t.Errorf("%s: CheckIncoming(VoteRequest) = %v, want ErrHistoriesDiffer: %t", name, err, c.differ)
		}
	}
}

func TestRestorePointOutlivesElectionsAndSnapshots(t *testing.T) {
	t.Parallel()
	leader := History{Spans: []Span{{Term: 2, First: 9, Last: 9, IsRestorePoint: true}}, Committed: 109}
	for i := range uint64(100) {
		leader.Append(Span{Term: restoredTerm + i, First: 10 + i, Last: 10 + i})
	}
	follower := History{Spans: []Span{leader.LastSpan()}, Committed: 109}
	follower.Backfill(leader)
	if len(leader.Spans) != maxSpans {
		t.Fatalf("the leader has %d spans, want %d", len(leader.Spans), maxSpans)
	}
	if !leader.Spans[0].IsRestorePoint {
		t.Errorf("the leader's first span = %+v, want the restore point", leader.Spans[0])
	}
	if !slices.Equal(follower.Spans, leader.Spans) {
		t.Errorf("the follower's spans = %v, want the leader's %v", follower.Spans, leader.Spans)
	}
}
