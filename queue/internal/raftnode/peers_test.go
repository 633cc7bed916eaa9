package raftnode

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// runOnSignal calls its function at the start, after a signal, when the function asks for a retry, and
// otherwise every membershipResyncInterval (1 s). Calls are at least 100 ms apart.
func TestRunOnSignalSchedule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		startedAt, wake, callTimesMs := time.Now(), notify.NewSignal(), make(chan int64, 100)
		go runOnSignal(t.Context(), wake, membershipResyncInterval, func() (retry bool) {
			callTimesMs <- time.Since(startedAt).Milliseconds()
			return len(callTimesMs) < 3
		})
		for _, ms := range []time.Duration{1510, 1520, 1530} {
			time.AfterFunc(ms*time.Millisecond, wake.Send)
		}
		<-time.After(3500 * time.Millisecond)
		var got []int64
		for len(callTimesMs) > 0 {
			got = append(got, <-callTimesMs)
		}
		// The first two calls ask for a retry. The signal at 1530 ms arrives after the one at 1520 ms was
		// consumed, so it causes its own call. The periodic calls are aligned on whole seconds.
		if want := []int64{0, 100, 200, 1000, 1510, 1610, 1710, 2000, 3000}; !slices.Equal(got, want) {
			t.Errorf("checks at %v ms, want %v", got, want)
		}
	})
}

// A node rereads the Raft membership every membershipResyncInterval, but only as a safety net. Every node
// must notice membership changes without that.
func TestMembershipChangesAreNoticedWithoutResync(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, func(c *Config) { c.membershipResyncInterval = time.Hour })
		// Give the cluster its ID.
		c.mustPropose([]raftcmd.Command{raftcmd.SetInstallation{ID: "the-cluster"}})
		waitForAllNodes := func(what string, cond func(*Node) bool) {
			t.Helper()
			eventually(t, what, func() bool {
				return !slices.ContainsFunc(c.nodes, func(n *Node) bool { return !cond(n) })
			})
		}
		// TimeSinceContact shows which members a node knows of, because it is 0 for a non-member.
		hasNewestVersion := func(n *Node) bool { return n.KindVersion(noteKind.Name) == noteKind.Version }
		addAndRemoveMember := func() {
			t.Helper()
			unreachable := Member{Name: "queue-9", RaftAddress: "127.0.0.1:1"}
			// version is that of the membership on which the change is based.
			c.changeMembership("addition", func(leader *Node, version uint64) error {
				return leader.AddNonvoter(t.Context(), unreachable, version)
			})
			waitForAllNodes("newest version while a member has not reported", func(n *Node) bool {
				return hasNewestVersion(n) && n.TimeSinceContact(unreachable.Name) > 0
			})
			c.changeMembership("removal", func(leader *Node, version uint64) error {
				return leader.Remove(t.Context(), unreachable.Name, version)
			})
			waitForAllNodes("newest version", func(n *Node) bool {
				return hasNewestVersion(n) && n.TimeSinceContact(unreachable.Name) == 0
			})
		}
		waitForAllNodes("member", func(n *Node) bool { return n.peerCoordinator.admissionState() == admission.Admitted })
		addAndRemoveMember() // a single-node leader receives no messages that could wake it
		c.addVoters(c.startJoiningNode("queue-1"), c.startJoiningNode("queue-2"))
		// ClockSkews has one entry for each peer that has responded.
		waitForAllNodes("answers of both others", func(n *Node) bool {
			return n.peerCoordinator.admissionState() == admission.Admitted && len(n.ClockSkews()) == 2 && hasNewestVersion(n)
		})
		addAndRemoveMember()
	})
}
