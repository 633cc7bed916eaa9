package raftnode

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/shared/notify"
)

func TestTheMembershipIsLookedAtWhenSomethingHappensAndElseSeldom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began, stirred, looks := time.Now(), notify.New(), make(chan int64, 100)
		go whenStirred(t.Context(), stirred, meetSeldom, func() (soon bool) {
			looks <- time.Since(began).Milliseconds()
			return len(looks) < 3
		})
		for _, ms := range []time.Duration{1510, 1520, 1530} {
			time.AfterFunc(ms*time.Millisecond, stirred.Send)
		}
		<-time.After(3500 * time.Millisecond)
		var got []int64
		for len(looks) > 0 {
			got = append(got, <-looks)
		}
		// The signal of 1530 comes when the one of 1520 has been taken, and gets a look of its own.
		// A rest ends at a whole second.
		if want := []int64{0, 100, 200, 1000, 1510, 1610, 1710, 2000, 3000}; !slices.Equal(got, want) {
			t.Errorf("looks at %v ms, want %v", got, want)
		}
	})
}

// The slow look is only a net: without it, every node follows each change of the membership.
func TestEveryNodeNoticesMembersThatComeAndGoWithoutTheSlowLook(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(c *Config) { c.meetSeldom = time.Hour })
	c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
	everyNode := func(what string, holds func(*Node) bool) {
		t.Helper()
		eventually(t, what, func() bool {
			return !slices.ContainsFunc(c.nodes, func(n *Node) bool { return !holds(n) })
		})
	}
	newest := func(n *Node) bool { return n.Encoding() == raftcmd.Version }
	comesAndGoes := func() {
		t.Helper()
		silent := Member{Name: "queue-9", RaftAddress: "127.0.0.1:1"}
		c.change("addition", func(leader *Node, version uint64) error {
			return leader.AddNonvoter(t.Context(), silent, version)
		})
		everyNode("older encoding for a member that has not spoken", func(n *Node) bool {
			return n.Encoding() == oldestEncoding && n.Silence(silent.Name) > 0
		})
		c.change("removal", func(leader *Node, version uint64) error {
			return leader.Remove(t.Context(), silent.Name, version)
		})
		everyNode("newest encoding", func(n *Node) bool { return newest(n) && n.Silence(silent.Name) == 0 })
	}
	everyNode("member", func(n *Node) bool { return n.peers.state() == admission.Member })
	comesAndGoes() // nobody sends this leader anything
	c.add(c.join("queue-1"), c.join("queue-2"))
	everyNode("answers of both others", func(n *Node) bool {
		return n.peers.state() == admission.Member && len(n.Skews()) == 2 && newest(n)
	})
	comesAndGoes()
}
