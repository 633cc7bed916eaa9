package raftnode

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// This file keeps a wrong wall clock out of the replicated state. Any node may win an election, because the node with
// the wrong clock may be the only one with the whole log. But the winner serves nothing until its clock is trusted,
// and hands the leadership over if it is not.

const (
	// clockCheckInterval is how often a serving leader compares the clocks.
	clockCheckInterval = time.Second
	// clockRetryInterval is the pause before a leader that may not serve compares the clocks again.
	clockRetryInterval = 100 * time.Millisecond
	// tieBreakTimeout is how long a leader tries to hand over when no majority agrees on the time. Then it serves.
	tieBreakTimeout = 5 * time.Second
)

// clockLease is a leader's permission to use its wall clock. It ends when the clock jumps.
type clockLease struct {
	wall, monotonic time.Time // of the same moment
	lostTieBreak    bool      // another clock was preferred, but its node did not take over
	// disturbed is set if the clock was in doubt or the state's clock was rewound. Commands that were prepared before
	// the lease may then carry wrong times.
	disturbed bool
}

// isValidAt reports whether the wall clock, which shows wall now, has kept pace with the monotonic clock.
func (l clockLease) isValidAt(wall time.Time) bool {
	return clocksAgree(wall.Sub(l.wall), time.Since(l.monotonic))
}

// acquireClockLease waits until this leader's clock is trusted and the state's clock is not ahead of it. Meanwhile it
// tries to hand the leadership to a node with a trusted clock. It returns false when ctx ends.
func (n *Node) acquireClockLease(ctx context.Context) (clockLease, bool) {
	began, warned := time.Now(), false
	for attempt := 0; ctx.Err() == nil; attempt++ {
		if attempt > 1 && !notify.Pause(ctx, clockRetryInterval) {
			break
		}
		if attempt > 0 {
			n.peers.sampleClocks(ctx) // all clocks may have jumped together
		}
		lease := clockLease{wall: n.config.Clock().Round(0), monotonic: time.Now(), disturbed: attempt > 0}
		verdict := n.compareClocks()
		lease.lostTieBreak = verdict.quorum && !verdict.majority && time.Since(began) > tieBreakTimeout
		switch {
		case !lease.allowsLeader(verdict, n.config.Name):
			if attempt == 0 || !verdict.quorum || len(verdict.successors) == 0 {
				continue
			}
			if !warned {
				n.log.Warn("local clock disagrees with the other nodes; transferring leadership",
					"skew", verdict.skewed[n.config.Name].Round(time.Second).String())
				warned = true
			}
			n.transferToOneOf(ctx, verdict.successors)
		case n.needsRewind(lease.wall):
			n.rewindStateClock(ctx, lease.wall)
		default:
			return lease, true
		}
	}
	return clockLease{}, false
}

// allowsLeader reports whether the named node may lead, given the verdict and the outcome of the tie-break.
func (l clockLease) allowsLeader(v clockVerdict, name string) bool {
	return v.allowsLeader(name) || l.lostTieBreak && !v.majority
}

// transferToOneOf transfers leadership to a random successor, so that one that cannot take over does not
// block the others.
func (n *Node) transferToOneOf(ctx context.Context, successors []string) {
	to := successors[rand.N(len(successors))] //nolint:gosec // not a secret
	if err := n.transferLeadership(ctx, to); err != nil {
		n.log.Debug("leadership transfer failed", "to", to, "err", err)
	}
}

// holdClockLease returns when ctx ends or the lease has to be acquired again.
func (n *Node) holdClockLease(ctx context.Context, lease clockLease) {
	tick := notify.NewTicker(clockCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		wall, verdict := n.config.Clock(), n.compareClocks()
		outvoted := verdict.quorum && !lease.allowsLeader(verdict, n.config.Name) // a new member may have no sample yet
		if !lease.isValidAt(wall) || outvoted || n.needsRewind(wall) {
			return
		}
	}
}

// stateClockLead returns how far the state's clock is ahead of wall.
func (n *Node) stateClockLead(wall time.Time) (lead time.Duration) {
	n.View(func(m *fsm.Machine) { lead = time.UnixMilli(m.Now()).Sub(wall) })
	return lead
}

// needsRewind reports whether the state's clock is ahead, and can be set back: every member must know the command.
func (n *Node) needsRewind(wall time.Time) bool {
	return n.stateClockLead(wall) > clockTolerance && n.Encoding() >= raftcmd.VersionRewind && n.disk.Level() < disk.Halted
}

// rewindStateClock sets the state's clock back to wall. The caller checks the state to see whether it worked.
func (n *Node) rewindStateClock(ctx context.Context, wall time.Time) {
	lead := n.stateClockLead(wall)
	entry, err := raftcmd.Encode(raftcmd.Batch{
		NowUnixMs: wall.UnixMilli(), Commands: []raftcmd.Command{raftcmd.RewindClock{ToUnixMs: wall.UnixMilli()}},
	})
	if err == nil {
		err = n.awaitFuture(ctx, func() error { return n.raft.Apply(entry, enqueueTimeout).Error() })
	}
	if err != nil {
		n.log.Debug("failed to rewind the queue's clock", "err", err)
		return
	}
	n.log.Warn("queue's clock was ahead of the local clock and has been rewound", "by", lead.Round(time.Second).String())
}

// leaderTime returns the time for a log entry or a read. It returns false if this node does not serve as the leader.
// If the clock has jumped, it also stops the leader's duties until the clock is trusted again.
func (n *Node) leaderTime() (time.Time, bool) {
	t, _ := n.leadership.currentTerm()
	if t == nil || t.ctx.Err() != nil {
		return time.Time{}, false
	}
	wall := n.config.Clock()
	if !t.clock.isValidAt(wall) {
		t.cancel()
		return time.Time{}, false
	}
	return wall, true
}

// awaitServing waits until a node that was just elected serves as the leader. It fails if the clock was disturbed
// meanwhile, so that the caller's client prepares its request again.
func (n *Node) awaitServing(ctx context.Context) error {
	before, _ := n.leadership.currentTerm()
	t, err := n.awaitLeaderTerm(ctx)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return ErrBusy
	case err != nil:
		return err
	case t != before && t.clock.disturbed:
		return ErrNotLeader{}
	}
	return nil
}
