package raftnode

import (
	"testing"
	"time"
)

func TestIdleFollowerIsNotStaleWithALongElectionTimeout(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(config *Config) { config.ElectionTimeout = 16 * time.Second })
	eventually(t, "members", func() bool {
		for _, n := range c.nodes {
			if votes, _ := n.VotingStatus(); !votes {
				return false
			}
		}
		return true
	})
	c.nodes[0].campaignNow()
	follower := c.nodes[(c.waitForLeader()+1)%3]
	eventually(t, "a long pause between two heartbeats", func() bool {
		return follower.TimeSinceLeaderContact() > minLeaderContactTimeout
	})
	if sinceContact := follower.TimeSinceLeaderContact(); sinceContact > follower.LeaderContactTimeout() {
		t.Errorf("the follower counts as stale after %v", sinceContact)
	}
}
