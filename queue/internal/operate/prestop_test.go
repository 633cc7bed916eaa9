package operate

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// voterStatus returns the status of a node that has committed 10 entries, and knows the voters a, b and c.
func voterStatus(name, leader string, lastContactMs int64) nodeStatus {
	members := []*wire.Member{{Name: "a", Voter: true}, {Name: "b", Voter: true}, {Name: "c", Voter: true}}
	return nodeStatus{response: &wire.NodeResponse{
		Cluster:       &wire.ClusterResponse{Node: name, Leader: leader, Members: members, CommitIndex: 10},
		Leading:       name == leader,
		LastContactMs: lastContactMs,
	}}
}

// Node a is about to stop. Unless a case changes that, b leads and all three are healthy.
func TestStopIsSafeOnlyIfOthersAreMajority(t *testing.T) {
	t.Parallel()
	type nodes struct{ a, b, c nodeStatus }
	down, silent := nodeStatus{err: syscall.ECONNREFUSED}, nodeStatus{err: context.DeadlineExceeded}
	settings := Settings{Name: "a", ElectionTimeout: time.Second}
	for _, c := range []struct {
		name   string
		change func(*nodes)
		want   stopVerdict
	}{
		{"all healthy", func(*nodes) {}, stopIsSafe},
		{"c is down", func(n *nodes) { n.c = down }, stopLosesMajority},
		{"c stops too", func(n *nodes) { n.c.isStopping = true }, stopLosesMajority},
		{"c is behind", func(n *nodes) { n.c.response.Cluster.CommitIndex = 9 }, stopLosesMajority},
		{"c stores nothing", func(n *nodes) { n.c.notStoringReason = "its disk is full" }, stopLosesMajority},
		{"c has had no contact", func(n *nodes) { n.c.response.LastContactMs = -1 }, stopLosesMajority},
		{"c has had recent contact", func(n *nodes) { n.c.response.LastContactMs = 1999 }, stopIsSafe},
		{"c has lost contact", func(n *nodes) { n.c.response.LastContactMs = 2000 }, stopLosesMajority},
		{"the leader is silent", func(n *nodes) { n.b = silent }, stopLosesMajority},
		{"a is down", func(n *nodes) { n.a = down }, stopIsIrrelevant},
		{"a is silent", func(n *nodes) { n.a = silent }, stopOfSilentNode},
		{"a stores nothing", func(n *nodes) { n.a.notStoringReason = "its disk is full" }, stopIsIrrelevant},
		{"a was replaced", func(n *nodes) { n.b.response.Cluster.Members[0].Name = "d" }, stopIsIrrelevant},
		{"two voters", func(n *nodes) { n.b.response.Cluster.Members[2].Voter = false }, stopIsIrrelevant},
		{"a is briefly alone", func(n *nodes) { *n = nodes{voterStatus("a", "", 6000), down, down} }, stopDuringElection},
		{"a stays alone", func(n *nodes) { *n = nodes{voterStatus("a", "", 6001), down, down} }, stopWithoutMajority},
		{"slow election", func(n *nodes) {
			*n = nodes{voterStatus("a", "", 9000), down, voterStatus("c", "", 9000)}
		}, stopDuringElection},
	} {
		n := nodes{voterStatus("a", "b", 100), voterStatus("b", "b", 0), voterStatus("c", "b", 100)}
		c.change(&n)
		if got := settings.assessStop([]nodeStatus{n.a, n.b, n.c}, 10); got != c.want {
			t.Errorf("%s: verdict = %d, want %d", c.name, got, c.want)
		}
	}
}

func TestUncertainVerdictEndsWaitOnlyIfItLasts(t *testing.T) {
	t.Parallel()
	settings := Settings{ElectionTimeout: time.Second}
	for _, c := range []struct {
		name    string
		verdict stopVerdict
		age     time.Duration
		want    bool
	}{
		{"irrelevant", stopIsIrrelevant, 0, true},
		{"safe", stopIsSafe, time.Hour, false},
		{"needed for the majority", stopLosesMajority, time.Hour, false},
		{"silent", stopOfSilentNode, 3 * time.Second, false},
		{"silent", stopOfSilentNode, 4 * time.Second, true},
		{"election", stopDuringElection, 6 * time.Second, false},
		{"election", stopDuringElection, 7 * time.Second, true},
		{"no majority", stopWithoutMajority, 0, false},
		{"no majority", stopWithoutMajority, time.Millisecond, true},
	} {
		if got := settings.isWaitInVain(c.verdict, c.age); got != c.want {
			t.Errorf("%s for %v: isWaitInVain() = %t, want %t", c.name, c.age, got, c.want)
		}
	}
}
