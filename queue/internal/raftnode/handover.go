package raftnode

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"
)

// Transfer hands leadership to another member, if this node has it. Nil when it does not lead any more.
func (n *Node) Transfer(ctx context.Context) error {
	if n.voters() == 1 || n.raft.State() != raft.Leader {
		return nil
	}
	return n.handOver(ctx, "")
}

// TransferTo hands the leadership to this voter. With an empty name, the voter with most of the log gets it. It returns
// ErrNotLeader if this node does not lead.
func (n *Node) TransferTo(ctx context.Context, name string) error {
	if n.raft.State() != raft.Leader {
		return n.notLeader()
	}
	return n.handOver(ctx, name)
}

// handOver is the only way to Raft's transfer. The transfer asks the sender of the follower's entries until the follower
// has answered them all. So no sender may rest meanwhile: the entry that would wake the sender is refused.
func (n *Node) handOver(ctx context.Context, name string) error {
	begin := n.raft.LeadershipTransfer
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
