package raftnode

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A transfer that starts during writes waits for the follower's last responses, and no further entry follows
// to wake replication. The election timeout is long, so that no heartbeat ends a hang.
func TestLeadershipTransferDuringWritesDoesNotBlock(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, func(config *Config) { config.ElectionTimeout = 30 * time.Second })
		// Once all nodes may vote, start an election on node 0 instead of waiting for the long timeout.
		c.waitForAdmission()
		c.nodes[0].campaignNow()
		var lastCallNumber atomic.Uint64
		for round := range 20 {
			leader := c.nodes[round%3]
			eventually(t, "leader", leader.IsServingAsLeader)
			// The leader resends its commit index every RepeatInterval, which would hide a hang, so time out
			// before that.
			ctx, cancel := context.WithTimeout(t.Context(), transport.RepeatInterval/2)
			var writers sync.WaitGroup
			commitBefore := leader.CommitIndex()
			for range 4 {
				writers.Go(func() {
					for err := error(nil); err == nil; {
						_, _, err = leader.Propose(ctx, acceptCallCommands(lastCallNumber.Add(1), []byte("x")))
					}
				})
			}
			// The writers never pause, so virtual time stands still and polling would not return.
			if err := leader.applier.appliedIndex.wait(ctx, commitBefore+3); err != nil {
				t.Errorf("round %d: waiting for three writes failed: %v", round, err)
			}
			err := leader.TransferTo(ctx, c.configs[(round+1)%3].Name)
			cancel()
			writers.Wait()
			if err != nil {
				t.Fatalf("round %d: TransferTo() during writes = %v, want nil", round, err)
			}
		}
	})
}

func TestFullLeaderSkipsVoterThatIsDown(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newStoppedCluster(t, 3, nil)
		var usedPercents [3]atomic.Int64
		usedPercents[1].Store(30) // node 2 has the most space
		for i := range c.configs {
			c.configs[i].StatDisk = func(string) (disk.Space, error) {
				return disk.Space{UsedPercent: float64(usedPercents[i].Load()), FreeBytes: 1 << 30, TotalBytes: 2 << 30}, nil
			}
			c.start(i)
		}
		c.makeLeader(0)
		time.Sleep(2 * statusInterval)
		c.kill(2)
		usedPercents[0].Store(92)
		eventually(t, "node 1 as the leader", c.nodes[1].IsServingAsLeader)
		c.mustPropose(acceptCallCommands(1, nil))
	})
}
