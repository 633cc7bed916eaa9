package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// This file keeps a wrong wall clock out of the replicated state. Any node may win an election, because the
// node with the wrong clock may be the only one with the whole log. But the winner serves nothing until its
// clock is trusted, which means that a majority of voters agrees with it. Otherwise it transfers the
// leadership. A period is a span of time during which the leader serves requests under one clockLease.
//
// A sample is a reading of another node's clock, and a verdict is the result of comparing the samples. The
// state's clock is the time in the replicated state machine, which advances with the timestamps of log
// entries.

const (
	// clockCheckInterval is how often a serving leader compares the clocks.
	clockCheckInterval = time.Second
	// clockRetryInterval is the pause before a leader that may not serve compares the clocks again.
	clockRetryInterval = 100 * time.Millisecond
	// tieBreakTimeout applies when no majority agrees on the time, and the tie-break (the largest group of
	// clocks that agree wins, then the earliest clock) prefers another node's clock. The leader tries for
	// this long to transfer the leadership, and then serves anyway.
	tieBreakTimeout = 5 * time.Second
)

// clockLease is a leader's permission to use its wall clock. It ends when the clock jumps.
type clockLease struct {
	grantedAtWall, grantedAtMonotonic time.Time // one moment, read from both clocks
	// tieBreakTimedOut is set if the tie-break preferred another node's clock, but that node did not take
	// over.
	tieBreakTimedOut bool
	// clockWasInDoubt is set if the clock was not trusted at first, or the state's clock was rewound.
	// Commands that were prepared before the lease may then carry wrong times.
	clockWasInDoubt bool
}

// isValidAt reports whether the wall clock has kept pace with the monotonic clock since the lease was
// granted.
func (l clockLease) isValidAt(wallNow time.Time) bool {
	// The two elapsed times may differ by up to clockTolerance.
	return clocksAgree(wallNow.Sub(l.grantedAtWall), time.Since(l.grantedAtMonotonic))
}

// acquireClockLease waits until this leader's clock is trusted and the state's clock is not ahead of it. Meanwhile it
// tries to hand the leadership to a node with a trusted clock. It returns false when ctx ends.
func (n *Node) acquireClockLease(ctx context.Context) (clockLease, bool) {
	startedAt, warned := time.Now(), false
	for attempt := 0; ctx.Err() == nil; attempt++ {
		if attempt > 1 && !notify.Sleep(ctx, clockRetryInterval) {
			break
		}
		if attempt > 0 {
			// Sample the peers again. If all clocks have jumped together, the samples from before the jump
			// make this node's clock look wrong, whereas fresh ones agree with it.
			n.peerCoordinator.sampleClocks(ctx)
		}
		// Round(0) strips the monotonic reading, so that differences use the wall clock.
		lease := clockLease{
			grantedAtWall:      n.config.Clock().Round(0),
			grantedAtMonotonic: time.Now(),
			clockWasInDoubt:    attempt > 0,
		}
		verdict := n.compareClocks()
		// The tie-break applies when the clocks of a majority of voters are known (hasQuorumOfSamples), but
		// no majority agrees on the time (hasTrustedMajority).
		lease.tieBreakTimedOut = verdict.hasQuorumOfSamples && !verdict.hasTrustedMajority &&
			time.Since(startedAt) > tieBreakTimeout
		switch {
		case !lease.allowsLeader(verdict, n.config.Name):
			if attempt == 0 || !verdict.hasQuorumOfSamples || len(verdict.eligibleSuccessors) == 0 {
				continue
			}
			if !warned {
				n.log.Warn("local clock disagrees with the other nodes; transferring leadership",
					"skew", verdict.untrustedOffsets[n.config.Name].Round(time.Second).String())
				warned = true
			}
			if err := n.transferLeadership(ctx, verdict.eligibleSuccessors...); err != nil {
				n.log.Debug("leadership transfer failed", "err", err)
			}
		case n.needsRewind(lease.grantedAtWall):
			n.rewindStateClock(ctx, lease.grantedAtWall)
		default:
			return lease, true
		}
	}
	return clockLease{}, false
}

// allowsLeader reports whether the named node may lead: either the verdict trusts its clock, or there is
// still no majority and the tie-break has timed out.
func (l clockLease) allowsLeader(v clockVerdict, name string) bool {
	return v.allowsLeader(name) || (l.tieBreakTimedOut && !v.hasTrustedMajority)
}

// waitUntilClockLeaseEnds blocks until ctx ends or the lease has to be acquired again: the wall clock has
// jumped, is no longer trusted, or is behind the state's clock.
func (n *Node) waitUntilClockLeaseEnds(ctx context.Context, lease clockLease) {
	tick := notify.NewTicker(clockCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		wallNow, verdict := n.config.Clock(), n.compareClocks()
		// Without a quorum of samples there is no verdict yet, as after a member was added.
		isDistrusted := verdict.hasQuorumOfSamples && !lease.allowsLeader(verdict, n.config.Name)
		if !lease.isValidAt(wallNow) || isDistrusted || n.needsRewind(wallNow) {
			return
		}
	}
}

// stateClockAheadBy returns how far the state's clock is ahead of wallNow.
func (n *Node) stateClockAheadBy(wallNow time.Time) (aheadBy time.Duration) {
	n.View(func(m *fsm.Machine) { aheadBy = time.UnixMilli(m.NowUnixMs()).Sub(wallNow) })
	return aheadBy
}

// needsRewind reports whether the state's clock is so far ahead of wallNow that it must be set back.
func (n *Node) needsRewind(wallNow time.Time) bool {
	return n.stateClockAheadBy(wallNow) > clockTolerance
}

// rewindStateClock sets the state's clock back to wallNow. The caller checks the state to see whether it
// worked.
func (n *Node) rewindStateClock(ctx context.Context, wallNow time.Time) {
	aheadBy := n.stateClockAheadBy(wallNow)
	entry, err := raftcmd.Encode(raftcmd.Batch{
		NowUnixMs: wallNow.UnixMilli(),
		Commands:  []raftcmd.Command{raftcmd.RewindClock{ToUnixMs: wallNow.UnixMilli()}},
	})
	if err == nil {
		err = n.awaitFuture(ctx, func() error { return n.raft.Apply(entry, enqueueTimeout).Error() })
	}
	if err != nil {
		n.log.Debug("failed to rewind the queue's clock", "err", err)
		return
	}
	n.log.Warn("queue's clock was ahead of the local clock and has been rewound",
		"by", aheadBy.Round(time.Second).String())
}

// leaderTime returns the time for a log entry or a read. It returns false if this node does not serve as the leader.
// If the clock has jumped, it also stops the leader's duties until the clock is trusted again.
func (n *Node) leaderTime() (time.Time, bool) {
	period, _ := n.dutyRunner.currentPeriod()
	if period == nil || period.ctx.Err() != nil {
		return time.Time{}, false
	}
	wallNow := n.config.Clock()
	if !period.clockLease.isValidAt(wallNow) {
		period.cancel()
		return time.Time{}, false
	}
	return wallNow, true
}

// awaitServing waits until a node that was just elected serves as the leader. It fails if the clock was in
// doubt meanwhile, because the caller's commands may carry wrong times; the client then retries its request.
func (n *Node) awaitServing(ctx context.Context) error {
	periodBeforeWait, _ := n.dutyRunner.currentPeriod()
	period, err := n.awaitServingPeriod(ctx)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return ErrBusy
	case err != nil:
		return err
	case period != periodBeforeWait && period.clockLease.clockWasInDoubt:
		return ErrNotLeader{}
	}
	return nil
}
