package raftnode

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A follower is stale if it has not heard from the leader for LeaderContactTimeout. An idle leader's
// heartbeat interval grows with the election timeout, so LeaderContactTimeout must grow beyond its minimum
// too.
func TestIdleFollowerIsNotStaleWithALongElectionTimeout(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) { config.ElectionTimeout = 16 * time.Second })
		eventually(t, "members", func() bool {
			for _, n := range c.nodes {
				if isVoting, _ := n.VotingStatus(); !isVoting {
					return false
				}
			}
			return true
		})
		// Start an election now instead of waiting out the election timeout.
		c.nodes[0].campaignNow()
		follower := c.nodes[(c.waitForLeader()+1)%3]
		eventually(t, "a long pause between two heartbeats", func() bool {
			return follower.TimeSinceLeaderContact() > minLeaderContactTimeout
		})
		if sinceContact := follower.TimeSinceLeaderContact(); sinceContact > follower.LeaderContactTimeout() {
			t.Errorf("time since leader contact = %v, want at most %v", sinceContact, follower.LeaderContactTimeout())
		}
	})
}
