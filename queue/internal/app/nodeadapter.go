package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode"
	"github.com/slimfaas/slimfaas/queue/internal/rpc"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// nodeAdapter adapts the Raft node to the interfaces of package rpc. It converts errors and membership types.
type nodeAdapter struct{ *raftnode.Node }

// Propose appends commands to the Raft log, and returns their results and the index of the log entry.
func (n nodeAdapter) Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error) {
	results, index, err := n.Node.Propose(ctx, commands)
	return results, index, toRPCError(err)
}

// ReadBarrier waits until a read from the local state is linearizable.
func (n nodeAdapter) ReadBarrier(ctx context.Context) error {
	return toRPCError(n.Node.ReadBarrier(ctx))
}

// toRPCError wraps an error of the Raft node in the matching error of package rpc.
func toRPCError(err error) error {
	var notLeader raftnode.ErrNotLeader
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raftnode.ErrOutcomeUnknown):
		// This case comes first, because such an error may also wrap the errors below.
		return fmt.Errorf("%w: %w", rpc.ErrOutcomeUnknown, err)
	case errors.As(err, &notLeader):
		return fmt.Errorf("%w: %w", rpc.ErrNotLeader, err)
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		// The context ended before the request was passed to Raft, so nothing was proposed.
		return fmt.Errorf("not submitted: %w", err)
	default:
		return err
	}
}

// apiAddressOf returns the API address of the named member, or "" if there is no such member.
func (n nodeAdapter) apiAddressOf(name string) string {
	for _, m := range n.Members() {
		if m.Name == name {
			return m.APIAddress
		}
	}
	return ""
}

// leaderName returns the name of the leader, or "" if none is known. It names this node only while the node
// itself believes that it is the leader.
func (n nodeAdapter) leaderName() string {
	leader := n.Leader()
	if leader == n.Name() && !n.IsLeader() {
		return ""
	}
	return leader
}

// leaderHint returns the redirect that tells a client where the leader is.
func (n nodeAdapter) leaderHint() *wire.NotLeader {
	leader := n.leaderName()
	if leader == n.Name() {
		return &wire.NotLeader{} // elected, but not serving yet
	}
	return &wire.NotLeader{LeaderName: leader, LeaderApi: n.apiAddressOf(leader)}
}

// Cluster returns the status of the cluster as this node knows it.
func (n nodeAdapter) Cluster() *wire.ClusterResponse {
	status := &wire.ClusterResponse{
		Node:         n.Name(),
		Leader:       n.leaderName(),
		Term:         n.Term(),
		AppliedIndex: n.AppliedIndex(),
		CommitIndex:  n.CommitIndex(),
	}
	status.LeaderApi = n.apiAddressOf(status.GetLeader())
	// SkewedClocks lists only the members that may not become leader because their clocks are wrong. All
	// others get a skew of 0.
	clockSkews := n.SkewedClocks()
	for _, m := range n.Members() {
		member := memberToWire(m)
		member.ClockSkewMs = clockSkews[m.Name].Milliseconds()
		member.SilentMs = uint64(n.TimeSinceContact(m.Name).Milliseconds())
		status.Members = append(status.Members, member)
	}
	return status
}
