package raftnode

import (
	"testing"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// A cluster is upgraded node by node: an entry that one member cannot read would end it.
func TestANewEncodingIsUsedWhenEveryMemberReadsIt(t *testing.T) {
	t.Parallel()
	n := &Node{}
	n.peers = &peers{node: n, rules: admission.Node{Remembered: map[string]admission.Memory{"c": {Encoding: raftcmd.Version}}}}
	want := func(what string, encoding byte) {
		t.Helper()
		if got := n.Encoding(); got != encoding {
			t.Errorf("%s: version %d, want %d", what, got, encoding)
		}
	}
	others := []admission.Seat{{Name: "a"}, {Name: "b"}}
	say := func(name string, encoding byte) {
		n.peers.rules.Asked(name, admission.Status{}, admission.Status{State: admission.Member.String(), Life: "1", Encoding: encoding})
		n.peers.setMembers(others)
	}
	want("before the first look", oldestEncoding)
	n.peers.setMembers(nil)
	want("alone", raftcmd.Version)
	n.peers.setMembers(others)
	want("nobody was heard", oldestEncoding)
	say("a", raftcmd.Version)
	want("one was", oldestEncoding)
	say("b", raftcmd.Version)
	want("all were", raftcmd.Version)
	say("a", 0)
	want("one went back to a release before", oldestEncoding)
	say("a", raftcmd.Version)
	others = append(others, admission.Seat{Name: "c"})
	n.peers.setMembers(others)
	want("one that was heard in a life before", raftcmd.Version)
}
