package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// readTimeout bounds ReadBarrier, regardless of its context.
const readTimeout = 2 * time.Second

// ReadBarrier waits until View reflects everything committed before the call. It fails with ErrNotLeader or
// the context's error, and takes at most 2 s.
//
// The library has no ReadIndex, so this implements it as described in the Raft dissertation: wait until an
// entry of this term is applied (the new leader's barrier), note the commit index, have a majority confirm
// the leadership, check that the term is unchanged, and wait until the noted index is applied. Only responses
// to requests sent after the index was noted count as confirmation.
func (n *Node) ReadBarrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	t, err := n.awaitLeaderTerm(ctx)
	if err != nil {
		return err
	}
	commit := n.raft.CommitIndex()
	start := time.Now()
	check := n.leaderChecks.join()
	defer n.transport.Pacer.BeginRead()()
	select {
	case <-check.done:
		if check.err != nil {
			return n.notLeaderError()
		}
	case <-ctx.Done():
		return fmt.Errorf("confirming the leadership: %w", ctx.Err())
	}
	if err := n.awaitConfirmation(ctx, t.number, start); err != nil {
		return err
	}
	_, isLeader := n.leaderTime()
	if !isLeader || n.raft.CurrentTerm() != t.number || t.ctx.Err() != nil {
		return n.notLeaderError()
	}
	return n.applier.applied.wait(ctx, commit)
}

// awaitConfirmation waits until a majority of voters has acknowledged term in response to requests sent after
// the given time. It sends nothing itself; VerifyLeader triggers the heartbeats.
func (n *Node) awaitConfirmation(ctx context.Context, term uint64, after time.Time) error {
	others, needed := n.peers.otherVoters()
	if n.addresses.suffrageOf(n.config.Name) == admission.Voter {
		needed-- // this node confirms itself
	}
	for {
		count, changed := n.transport.Confirmations.CountSince(others, term, after)
		if count >= needed {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("confirming the leadership: %w", ctx.Err())
		}
	}
}

// awaitLeaderTerm waits until a newly elected leader has applied everything committed before, and returns its
// term.
func (n *Node) awaitLeaderTerm(ctx context.Context) (*leaderTerm, error) {
	for {
		t, changed := n.leadership.currentTerm()
		if !n.IsLeader() {
			return nil, n.notLeaderError()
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

func (n *Node) notLeaderError() error {
	leader := n.Leader()
	if leader == n.config.Name {
		leader = "" // it has just stepped down, or is not serving yet
	}
	return ErrNotLeader{Leader: leader}
}

// Leader returns the name of the current leader, or "" if this node knows of none.
func (n *Node) Leader() string {
	_, id := n.raft.LeaderWithID()
	return string(id)
}

// IsLeader reports whether this node believes that it is the leader. It may still be applying earlier
// entries.
func (n *Node) IsLeader() bool { return n.raft.State() == raft.Leader && !n.gate.muted.Load() }

// Leading reports whether this node is the leader and has applied everything committed before its term.
func (n *Node) Leading() bool {
	t, _ := n.leadership.currentTerm()
	return t != nil
}

// Term returns Raft's current term.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// Applied returns the index up to which entries are visible through View and Payload. Raft's internal entries
// may be above it.
func (n *Node) Applied() uint64 {
	index, _ := n.applier.applied.get()
	return index
}

// Commit returns the highest index that this node knows to be committed.
func (n *Node) Commit() uint64 { return n.raft.CommitIndex() }

// LastContact returns the time since this follower last heard from its leader. It is 0 on the leader, and
// negative if there has been no contact.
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
func (n *Node) StaleAfter() time.Duration { return max(minStaleAfter, 2*n.transport.Pacer.Interval()) }

// Name returns the name of this node.
func (n *Node) Name() string { return n.config.Name }
