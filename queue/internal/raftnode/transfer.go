package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// TransferToAnyVoter transfers leadership to another member. It returns nil if this node is not the leader or is the
// only voter.
func (n *Node) TransferToAnyVoter(ctx context.Context) error {
	if n.voterCount() == 1 || n.raft.State() != raft.Leader {
		return nil
	}
	return n.transferLeadership(ctx, "")
}

// TransferTo transfers leadership to the named voter, or to the most up-to-date voter if target is empty. It
// returns ErrNotLeader if this node is not the leader.
func (n *Node) TransferTo(ctx context.Context, target string) error {
	if n.raft.State() != raft.Leader {
		return n.notLeaderError()
	}
	// SkewedClocks lists only the members whose clock is too far off for them to lead.
	if skew := n.SkewedClocks()[target]; skew != 0 {
		return fmt.Errorf("%s cannot be leader: its clock is off by %s. Synchronize the clocks first",
			target, skew.Round(time.Second))
	}
	return n.transferLeadership(ctx, target)
}

// transferLeadership transfers leadership to target, or to any voter if target is empty. It returns nil if
// this node is no longer the leader afterwards, even if Raft reported an error.
//
// It is the only caller of Raft's leadership transfer. The transfer waits for the goroutine that replicates
// to the follower. On an idle leader, transport.Pacer (which delays redundant Raft messages) may block that
// goroutine until the next entry, and Raft rejects entries during a transfer, so the Pacer is suspended
// meanwhile.
func (n *Node) transferLeadership(ctx context.Context, target string) error {
	startTransfer := n.raft.LeadershipTransfer
	// A leader whose clock is wrong gives up the leadership. Raft does not know about clocks and might pick
	// such a node, so if there is one, name a successor whose clock is right.
	if target == "" {
		if clocks := n.compareClocks(); len(clocks.untrustedOffsets) > 0 && len(clocks.eligibleSuccessors) > 0 {
			target = clocks.eligibleSuccessors[0]
		}
	}
	if target != "" {
		address, err := n.addresses.ServerAddr(raft.ServerID(target))
		if err != nil {
			return fmt.Errorf("transferring leadership: %w", err)
		}
		startTransfer = func() raft.Future { return n.raft.LeadershipTransferToServer(raft.ServerID(target), address) }
	}
	err := n.awaitFuture(ctx, func() error {
		// BeginTransfer suspends the Pacer at once. It returns the function that resumes the Pacer, and only
		// that function is deferred.
		defer n.transport.Pacer.BeginTransfer()()
		return startTransfer().Error()
	})
	if err != nil && n.raft.State() == raft.Leader {
		return fmt.Errorf("transferring leadership: %w", err)
	}
	return nil
}
