package raftnode

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// The encoding is the format version of log entries, and raftcmd.Version is the newest. Clusters are upgraded
// one node at a time, and an entry that a member cannot read would stop that member.
func TestNewEncodingRequiresSupportFromAllMembers(t *testing.T) {
	t.Parallel()
	n := &Node{}
	n.peerCoordinator = &peerCoordinator{
		node: n,
		admission: admission.Node{
			// What nodes that are not members yet reported before this node restarted.
			FormerPeers: map[string]admission.PeerRecord{
				"c": {EncodingVersion: raftcmd.Version},
				"d": {EncodingVersion: raftcmd.Version - 1},
				"e": {Incarnation: "1"},
			},
		},
	}
	wantEncoding := func(situation string, encoding byte) {
		t.Helper()
		if got := n.CommonEncoding(); got != encoding {
			t.Errorf("%s: CommonEncoding() = %d, want %d", situation, got, encoding)
		}
	}
	others := []admission.Server{{Name: "a"}, {Name: "b"}}
	reportEncoding := func(name string, encoding byte) {
		// The first status is this node's own, and the second is the peer's.
		n.peerCoordinator.admission.HandleStatusRequest(name, admission.Status{}, admission.Status{
			State:           admission.Admitted.String(),
			Incarnation:     "1",
			EncodingVersion: encoding,
		})
		n.peerCoordinator.setMembers(others)
	}
	wantEncoding("before the membership is known", oldestEncoding)
	n.peerCoordinator.setMembers(nil)
	wantEncoding("no other members", raftcmd.Version)
	n.peerCoordinator.setMembers(others)
	wantEncoding("no peer has reported", raftcmd.Version)
	reportEncoding("a", raftcmd.Version)
	wantEncoding("one peer has reported", raftcmd.Version)
	reportEncoding("b", raftcmd.Version)
	wantEncoding("all peers have reported", raftcmd.Version)
	// Version 0 stands for a release that is too old to report its encoding.
	reportEncoding("a", 0)
	wantEncoding("one peer was downgraded", oldestEncoding)
	reportEncoding("a", raftcmd.Version)
	others = append(others, admission.Server{Name: "c"})
	n.peerCoordinator.setMembers(others)
	wantEncoding("new member known from before the restart", raftcmd.Version)
	n.peerCoordinator.setMembers([]admission.Server{{Name: "d"}})
	wantEncoding("older member known from before the restart", raftcmd.Version-1)
	n.peerCoordinator.setMembers([]admission.Server{{Name: "e"}})
	wantEncoding("member that reported no version before the restart", oldestEncoding)
}
