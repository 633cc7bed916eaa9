package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The methods in this file are the membership and backup part of rpc.Cluster. Their receiver, nodeAdapter,
// embeds the Raft node.
var _ rpc.Cluster = nodeAdapter{}

// memberToWire converts a member to its protocol form. RoutesAddress is where the member's NATS server
// accepts connections from the other nodes.
func memberToWire(m raftnode.Member) *wire.Member {
	return &wire.Member{
		Name:          m.Name,
		RaftAddress:   m.RaftAddress,
		ApiAddress:    m.APIAddress,
		RoutesAddress: m.RoutesAddress,
		Voter:         m.Voter,
	}
}

// Membership returns the Raft membership in the types of package rpc.
func (n nodeAdapter) Membership() rpc.Membership {
	m := n.Node.Membership()
	membership := rpc.Membership{
		Version:            m.Version,
		IsPending:          m.Pending,
		IsLeader:           n.IsServingAsLeader(),
		SinceLeaderContact: n.TimeSinceLeaderContact(),
	}
	for _, member := range m.Members {
		membership.Members = append(membership.Members, memberToWire(member))
	}
	return membership
}

// ChangeMembership adds, promotes or removes one member. change.Version identifies the membership that the
// caller last saw. If the membership has changed since, the result is rpc.ErrMembershipChanged.
func (n nodeAdapter) ChangeMembership(ctx context.Context, change rpc.MembershipChange) error {
	var err error
	switch change.Kind {
	case rpc.AddNonvoter:
		m := change.Member
		err = n.AddNonvoter(ctx, raftnode.Member{
			Name:          m.GetName(),
			RaftAddress:   m.GetRaftAddress(),
			APIAddress:    m.GetApiAddress(),
			RoutesAddress: m.GetRoutesAddress(),
		}, change.Version)
	case rpc.PromoteToVoter:
		err = n.Promote(ctx, change.Member.GetName(), change.Version)
	case rpc.RemoveMember:
		err = n.Remove(ctx, change.Member.GetName(), change.Version)
	}
	if errors.Is(err, raftnode.ErrMembershipChanged) {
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
	snapshot, err := n.Node.Backup(ctx)
	if err != nil {
		return nil, toRPCError(err)
	}
	return &rpc.Snapshot{
		Index:      snapshot.Index,
		Term:       snapshot.Term,
		Size:       snapshot.Size,
		ReadCloser: snapshot.ReadCloser,
	}, nil
}

// peerAPIAddresses returns the API addresses of the other current members.
func (a *App) peerAPIAddresses() []string {
	var addresses []string
	for _, m := range a.node.Members() {
		if m.Name != a.config.Name && m.APIAddress != "" {
			addresses = append(addresses, m.APIAddress)
		}
	}
	return addresses
}
