package raftnode

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestStalledLeaderFailsReadsThenIsolatesItself(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newStallingCluster(t, func(*Config) {})
		c.waitForAdmission()
		leader := c.waitForLeader()
		n := c.nodes[leader]
		c.stallDisk(leader)
		stalledAt := time.Now()
		go func() { _, _, _ = n.Propose(t.Context(), acceptCallCommands(1, nil)) }()
		synctest.Wait() // Raft's main loop is stuck in the write

		if err := n.ReadBarrier(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("ReadBarrier() on the stalled leader = %v, want %v", err, context.DeadlineExceeded)
		}
		checkElapsed(t, "the read", stalledAt, 2*time.Second)

		eventually(t, "isolation", n.gate.isolated.Load)
		if took := time.Since(stalledAt); took < 3*time.Second || took > 3400*time.Millisecond {
			t.Errorf("isolated after %v, want just over the default WriteTimeout of 3 s", took)
		}
	})
}
