package admission

import (
	"errors"
	"testing"
)

func TestRestartedNodeFollowsLeaderOnlyAfterCheckingItsLog(t *testing.T) {
	t.Parallel()
	respond := func(n *Node, rememberedIndex uint64) {
		_, _ = n.HandleStatusResponse("b", Status{State: Unconfirmed.String()},
			Status{RequesterProgress: Progress{Term: 2, CommitIndex: rememberedIndex}})
	}
	for name, c := range map[string]struct {
		prepare func(*Node)
		want    error
	}{
		"no response yet":    {func(*Node) {}, ErrLogUnconfirmed},
		"no request yet":     {func(n *Node) { n.Peers = nil }, ErrLogUnconfirmed},
		"confirmed":          {func(n *Node) { respond(n, 50) }, nil},
		"rolled back":        {func(n *Node) { respond(n, 145) }, ErrLogUnconfirmed},
		"leader unreachable": {func(n *Node) { n.HandleStatusFailure("b") }, nil},
		"other unreachable":  {func(n *Node) { n.HandleStatusFailure("c") }, ErrLogUnconfirmed},
		"leader unknown":     {func(n *Node) { n.SetMembers([]Server{{"a", true}, {"c", true}}) }, nil},
		"admitted":           {func(n *Node) { n.SetState(Admitted) }, nil},
		"rolled back, after a failed request": {func(n *Node) {
			n.HandleStatusFailure("b")
			respond(n, 145)
		}, ErrLogUnconfirmed},
	} {
		n := &Node{Name: "a", State: Unconfirmed, ProgressAtStart: Progress{Term: 2, CommitIndex: 50}}
		n.SetMembers([]Server{{"a", true}, {"b", true}, {"c", true}})
		c.prepare(n)
		for _, messageType := range []MessageType{Heartbeat, Entries, Snapshot} {
			if err := n.CheckIncoming(messageType, "b", DiskHealth{}); !errors.Is(err, c.want) {
				t.Errorf("%s, message type %d: got %v, want %v", name, messageType, err, c.want)
			}
		}
	}
}

// A node that is busy with a snapshot handles a peer's requests late, and in any order.
func TestLateStatusOfEarlierProcessIsNoSignOfRollback(t *testing.T) {
	t.Parallel()
	n := &Node{Name: "a"}
	n.SetMembers([]Server{{Name: "a"}, {Name: "b"}})
	for i, report := range []struct {
		incarnation        string
		commit, wantCommit uint64
	}{
		{"first", 80, 0},
		{"third", 125, 80},
		{"first", 81, 0},
		{"second", 83, 125},
		{"third", 126, 80},
		{"first", 82, 0},
		{"fourth", 126, 126},
	} {
		got := n.HandleStatusRequest("b", Status{}, Status{
			State:       Admitted.String(),
			Incarnation: report.incarnation,
			Progress:    Progress{Term: 4, CommitIndex: report.commit},
		})
		if got.CommitIndex != report.wantCommit {
			t.Errorf("report %d: index expected of the %s process = %d, want %d",
				i, report.incarnation, got.CommitIndex, report.wantCommit)
		}
	}
}
