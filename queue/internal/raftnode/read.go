package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// readTimeout limits ReadBarrier, whatever its context says.
const readTimeout = 2 * time.Second

// ReadBarrier returns when View shows everything that was committed at the time of the call. Errors are ErrNotLeader,
// or the context's (its own limit is 2 s).
//
// The library has no ReadIndex, so this follows the recipe of Raft's dissertation. An entry of this term is committed
// and applied (the new leader's barrier). Note the commit index. Let a majority confirm the leadership. Check that the term
// is the same, and wait until the noted index is applied. Only answers to messages sent after the index was noted
// confirm the leadership: see confirmations.
func (n *Node) ReadBarrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	t, err := n.leading(ctx)
	if err != nil {
		return err
	}
	commit := n.raft.CommitIndex()
	noted := time.Now()
	check := n.checks.join()
	defer n.filter.pace.hurry()()
	select {
	case <-check.done:
		if check.err != nil {
			return n.notLeader()
		}
	case <-ctx.Done():
		return fmt.Errorf("confirming the leadership: %w", ctx.Err())
	}
	if err := n.confirmed(ctx, t.number, noted); err != nil {
		return err
	}
	_, leads := n.leaderTime()
	if !leads || n.raft.CurrentTerm() != t.number || t.ctx.Err() != nil {
		return n.notLeader()
	}
	return n.applier.index.wait(ctx, commit)
}

// leading waits until a leader that was just elected has applied all that was committed before.
func (n *Node) leading(ctx context.Context) (*term, error) {
	for {
		t, changed := n.leadership.current()
		if !n.IsLeader() {
			return nil, n.notLeader()
		}
		if t != nil && t.ctx.Err() == nil {
			return t, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("waiting until the leader has caught up: %w", ctx.Err())
		}
	}
}

func (n *Node) notLeader() error {
	leader := n.Leader()
	if leader == n.config.Name {
		leader = "" // it does not lead any more, or not yet
	}
	return ErrNotLeader{Leader: leader}
}

// Leader is the name of the leader, as far as this node knows; empty: none.
func (n *Node) Leader() string {
	_, id := n.raft.LeaderWithID()
	return string(id)
}

// IsLeader says whether this node leads, as far as it knows. It may not have applied yet all that was committed before.
func (n *Node) IsLeader() bool { return n.raft.State() == raft.Leader && !n.filter.mute.Load() }

// Leading says whether this node leads and has applied all that was committed before.
func (n *Node) Leading() bool {
	t, _ := n.leadership.current()
	return t != nil
}

// Term is raft's current term.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// Applied is the index up to which everything is in View and Payload. Entries that raft keeps to itself may be above
// it.
func (n *Node) Applied() uint64 {
	index, _ := n.applier.index.get()
	return index
}

// Commit is the index that a majority has, as far as this node knows.
func (n *Node) Commit() uint64 { return n.raft.CommitIndex() }

// LastContact is how long ago this follower heard from its leader. It is 0 on the leader, and negative if the follower
// never did.
func (n *Node) LastContact() time.Duration {
	if n.IsLeader() {
		return 0
	}
	last := n.raft.LastContact()
	if last.IsZero() {
		return -1
	}
	return time.Since(last)
}

// minStaleAfter is the lower bound of StaleAfter.
const minStaleAfter = 3 * time.Second

// StaleAfter returns the LastContact above which a follower has lost its leader. It allows for two heartbeats, whose
// interval grows with the election timeout.
func (n *Node) StaleAfter() time.Duration { return max(minStaleAfter, 2*n.filter.pace.every) }

// Name is the name of this node.
func (n *Node) Name() string { return n.config.Name }
