package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var _ rpc.Cluster = nodeAdapter{}

func memberToWire(m raftnode.Member) *wire.Member {
	return &wire.Member{
		Name: m.Name, RaftAddress: m.RaftAddress, ApiAddress: m.APIAddress, RoutesAddress: m.RoutesAddress, Voter: m.Voter,
	}
}

// Membership returns the Raft membership in the types of package rpc.
func (n nodeAdapter) Membership() rpc.Membership {
	m := n.Node.Membership()
	out := rpc.Membership{Version: m.Version, Pending: m.Pending, Leading: n.Leading(), LastContact: n.LastContact()}
	for _, x := range m.Members {
		out.Members = append(out.Members, memberToWire(x))
	}
	return out
}

// Change applies one membership change.
func (n nodeAdapter) Change(ctx context.Context, c rpc.Change) error {
	var err error
	switch c.Kind {
	case rpc.Add:
		m := c.Member
		err = n.AddNonvoter(ctx, raftnode.Member{
			Name: m.GetName(), RaftAddress: m.GetRaftAddress(), APIAddress: m.GetApiAddress(),
			RoutesAddress: m.GetRoutesAddress(),
		}, c.Version)
	case rpc.Promote:
		err = n.Promote(ctx, c.Member.GetName(), c.Version)
	case rpc.Remove:
		err = n.Remove(ctx, c.Member.GetName(), c.Version)
	}
	if errors.Is(err, raftnode.ErrChanged) {
		return fmt.Errorf("%w: %w", rpc.ErrMembershipChanged, err)
	}
	return toRPCError(err)
}

// TransferTo transfers leadership to the named voter.
func (n nodeAdapter) TransferTo(ctx context.Context, name string) error {
	return toRPCError(n.Node.TransferTo(ctx, name))
}

// Backup returns a copy of all committed state.
func (n nodeAdapter) Backup(ctx context.Context) (*rpc.Snapshot, error) {
	c, err := n.Node.Backup(ctx)
	if err != nil {
		return nil, toRPCError(err)
	}
	return &rpc.Snapshot{Index: c.Index, Term: c.Term, Size: c.Size, ReadCloser: c.ReadCloser}, nil
}

// peerAPIAddresses returns the API addresses of the other current members.
func (a *App) peerAPIAddresses() []string {
	var list []string
	for _, m := range a.node.Members() {
		if m.Name != a.config.Name && m.APIAddress != "" {
			list = append(list, m.APIAddress)
		}
	}
	return list
}
