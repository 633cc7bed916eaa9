package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Transfer hands the leadership to another member. Transfer returns nil if this node no longer leads, or is alone.
func (n *Node) Transfer(ctx context.Context) error {
	if n.voters() == 1 || n.raft.State() != raft.Leader {
		return nil
	}
	return n.handOver(ctx, "")
}

// TransferTo hands the leadership to this voter. An empty name means the voter with most of the log.
// TransferTo returns ErrNotLeader if this node does not lead.
func (n *Node) TransferTo(ctx context.Context, name string) error {
	if n.raft.State() != raft.Leader {
		return n.notLeader()
	}
	if skew := n.SkewedClocks()[name]; skew != 0 {
		return fmt.Errorf("%s cannot lead: its clock is off by %s. Synchronize the clocks first", name, skew.Round(time.Second))
	}
	return n.handOver(ctx, name)
}

// handOver is the only caller of Raft's leadership transfer. The transfer waits for the goroutine that replicates to
// the follower. That goroutine may rest until the next entry, and Raft refuses entries during a transfer. So handOver
// keeps the goroutine awake.
func (n *Node) handOver(ctx context.Context, name string) error {
	begin := n.raft.LeadershipTransfer
	if name == "" { // Raft's own choice may be a node that would hand the leadership back
		if v := n.judgeClocks(); len(v.skewed) > 0 && len(v.successors) > 0 {
			name = v.successors[0]
		}
	}
	if name != "" {
		address, err := n.where.ServerAddr(raft.ServerID(name))
		if err != nil {
			return fmt.Errorf("handing over leadership: %w", err)
		}
		begin = func() raft.Future { return n.raft.LeadershipTransferToServer(raft.ServerID(name), address) }
	}
	err := n.await(ctx, func() error {
		defer n.filter.pace.keepAwake()()
		return begin().Error()
	})
	if err != nil && n.raft.State() == raft.Leader {
		return fmt.Errorf("handing over leadership: %w", err)
	}
	return nil
}
