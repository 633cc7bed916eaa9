package app

import (
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestStatusReportsHashesOfEarlierStates(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		leader := c.waitForLeader()
		c.putFunction("f", withRetryDelays())
		want := map[uint64]uint64{}
		for range 3 {
			c.submitCall(c.clientAs("edge", leader), "f")
			leader.node.View(func(m *fsm.Machine) { want[m.AppliedIndex()] = m.Hash() })
		}
		got := leader.processStatus().GetStateHashes()
		for index, hash := range want {
			if got[index] != hash {
				t.Errorf("the hash at entry %d is %x, want %x", index, got[index], hash)
			}
		}
	})
}
