package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Transfer transfers leadership to another member. It returns nil if this node is not the leader or is the
// only voter.
func (n *Node) Transfer(ctx context.Context) error {
	if n.voterCount() == 1 || n.raft.State() != raft.Leader {
		return nil
	}
	return n.transferLeadership(ctx, "")
}

// TransferTo transfers leadership to the named voter, or to the most up-to-date voter if name is empty. It
// returns ErrNotLeader if this node is not the leader.
func (n *Node) TransferTo(ctx context.Context, name string) error {
	if n.raft.State() != raft.Leader {
		return n.notLeaderError()
	}
	if skew := n.SkewedClocks()[name]; skew != 0 {
		return fmt.Errorf("%s cannot lead: its clock is off by %s. Synchronize the clocks first",
			name, skew.Round(time.Second))
	}
	return n.transferLeadership(ctx, name)
}

// transferLeadership is the only caller of Raft's leadership transfer. The transfer waits for the goroutine
// that replicates to the follower. The pacer may hold that goroutine until the next entry, and Raft rejects
// entries during a transfer, so pacing is suspended meanwhile.
func (n *Node) transferLeadership(ctx context.Context, name string) error {
	begin := n.raft.LeadershipTransfer
	if name == "" { // Raft's own choice may be a node that would hand the leadership back
		if v := n.compareClocks(); len(v.skewed) > 0 && len(v.successors) > 0 {
			name = v.successors[0]
		}
	}
	if name != "" {
		address, err := n.addresses.ServerAddr(raft.ServerID(name))
		if err != nil {
			return fmt.Errorf("handing over leadership: %w", err)
		}
		begin = func() raft.Future { return n.raft.LeadershipTransferToServer(raft.ServerID(name), address) }
	}
	err := n.awaitFuture(ctx, func() error {
		defer n.transport.Pacer.BeginTransfer()()
		return begin().Error()
	})
	if err != nil && n.raft.State() == raft.Leader {
		return fmt.Errorf("handing over leadership: %w", err)
	}
	return nil
}
