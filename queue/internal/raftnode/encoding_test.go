package raftnode

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// Clusters are upgraded one node at a time, and an entry that a member cannot read would stop that member.
func TestNewEncodingRequiresSupportFromAllMembers(t *testing.T) {
	t.Parallel()
	n := &Node{}
	n.peers = &peers{
		node: n, admission: admission.Node{
			FormerPeers: map[string]admission.PeerRecord{"c": {EncodingVersion: raftcmd.Version}},
		},
	}
	want := func(what string, encoding byte) {
		t.Helper()
		if got := n.Encoding(); got != encoding {
			t.Errorf("%s: version %d, want %d", what, got, encoding)
		}
	}
	others := []admission.Server{{Name: "a"}, {Name: "b"}}
	report := func(name string, encoding byte) {
		n.peers.admission.HandleStatusRequest(name, admission.Status{}, admission.Status{
			State: admission.Admitted.String(), Incarnation: "1", EncodingVersion: encoding,
		})
		n.peers.setMembers(others)
	}
	want("before the membership is known", oldestEncoding)
	n.peers.setMembers(nil)
	want("alone", raftcmd.Version)
	n.peers.setMembers(others)
	want("no peer has reported", oldestEncoding)
	report("a", raftcmd.Version)
	want("one peer has reported", oldestEncoding)
	report("b", raftcmd.Version)
	want("all peers have reported", raftcmd.Version)
	report("a", 0)
	want("one peer was downgraded", oldestEncoding)
	report("a", raftcmd.Version)
	others = append(others, admission.Server{Name: "c"})
	n.peers.setMembers(others)
	want("new member known from before the restart", raftcmd.Version)
}
