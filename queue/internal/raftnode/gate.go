package raftnode

import (
	"bytes"
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// admissionGate implements transport.Gate. It decides which Raft messages this node may send and receive,
// based on the health of its disk and on its admission state, which says whether its data is known to be
// complete.
type admissionGate struct {
	node *Node

	// isolated is set while a disk write is stalled. The node then neither sends nor accepts Raft messages.
	isolated atomic.Bool
	// leaderProgress is the leader's latest term and commit index. It is only recorded while the leader fills
	// this node's empty data directory.
	leaderProgress atomic.Pointer[admission.Progress]
	// nodeToQuery is the latest node seen that may belong to a cluster to which this node is not admitted,
	// and whose status must therefore be queried. Usually it is a leader whose messages were rejected. If
	// this node is its cluster's only member, it can also be a node of another cluster that requested this
	// node's status.
	nodeToQuery atomic.Pointer[Member]
}

// HandleStatusRequest implements transport.Gate. Nodes exchange status reports in pre-vote requests for term
// 0, which Raft itself never sends.
func (g *admissionGate) HandleStatusRequest(req *raft.RequestPreVoteRequest) *raft.RequestPreVoteResponse {
	if request, ok := bytes.CutPrefix(req.Addr, []byte(copyRequestPrefix)); ok {
		return g.node.handleCopyRequest(raft.ServerID(req.ID), request)
	}
	return g.node.peerCoordinator.handleStatusRequest(req)
}

// IsMember implements transport.Gate.
func (g *admissionGate) IsMember(id raft.ServerID) bool {
	// A node's suffrage is its role in the Raft membership: voter, non-voter or none.
	return g.node.addresses.suffrageOf(string(id)) != admission.NotMember
}

// RejectIncoming implements transport.Gate. It returns a response or an error for a message that must not
// reach Raft, and nil, nil for any other.
func (g *admissionGate) RejectIncoming(message any) (response any, err error) {
	messageType, isGated := classifyMessage(message)
	if !isGated {
		return nil, nil
	}
	if g.node.hasFailed.Load() && (messageType == admission.Entries || messageType == admission.Snapshot) {
		return nil, admission.ErrNotAcceptingEntries // the data must stay as the error has described it
	}
	sender := ""
	if header, ok := message.(raft.WithRPCHeader); ok {
		sender = string(header.GetRPCHeader().ID)
	}
	var state admission.State
	health := admission.DiskHealth{WriteStalled: g.isolated.Load(), DiskFull: g.node.isFullAndNotNeeded()}
	g.node.peerCoordinator.withAdmission(func(adm *admission.Node) {
		state, err = adm.State, adm.CheckIncoming(messageType, sender, health)
	})
	if err == nil {
		err = g.protectAppliedEntries(sender, message)
	}
	switch req := message.(type) {
	case *raft.RequestVoteRequest:
		if errors.Is(err, admission.ErrNoVote) {
			// The zero value of Granted denies the vote.
			return &raft.RequestVoteResponse{RPCHeader: g.rpcHeader()}, nil
		}
	case *raft.RequestPreVoteRequest:
		if errors.Is(err, admission.ErrNoVote) {
			return &raft.RequestPreVoteResponse{RPCHeader: g.rpcHeader()}, nil
		}
	case *raft.AppendEntriesRequest:
		if err == nil && len(req.Entries) > 0 {
			g.node.offeredSnapshotBytes.Store(0) // this leader's log may make the snapshot unnecessary
		}
		switch {
		case errors.Is(err, admission.ErrNotAcceptingEntries), errors.Is(err, admission.ErrSingleNodeCluster),
			errors.Is(err, admission.ErrLeaderClusterUnknown):
			g.recordRejectedLeader(req)
		case err == nil && req.LeaderCommitIndex > 0 && (state == admission.Refilling || state == admission.NewlyAdded):
			// In these two states the leader is filling this node's empty directory. Heartbeats have a commit
			// index of 0, so they are not recorded.
			g.leaderProgress.Store(&admission.Progress{Term: req.Term, CommitIndex: req.LeaderCommitIndex})
		}
	}
	return nil, err
}

// classifyMessage returns the type of a message. isGated is false for messages that are never rejected.
func classifyMessage(message any) (messageType admission.MessageType, isGated bool) {
	switch req := message.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return admission.VoteRequest, true
	case *raft.TimeoutNowRequest:
		return admission.TimeoutNow, true
	case *raft.AppendEntriesRequest:
		if len(req.Entries) == 0 {
			return admission.Heartbeat, true
		}
		return admission.Entries, true
	case *raft.InstallSnapshotRequest:
		return admission.Snapshot, true
	default:
		return 0, false
	}
}

// recordRejectedLeader records the sender of a rejected request, and wakes the goroutine that will query its
// status.
func (g *admissionGate) recordRejectedLeader(req *raft.AppendEntriesRequest) {
	address, _, _ := decodeAddress(raft.ServerAddress(req.Addr))
	g.nodeToQuery.Store(&Member{Name: string(req.ID), RaftAddress: address})
	g.node.peerCoordinator.recheckMembership.Send()
}

// rpcHeader returns the header for a Raft message that this node builds itself, bypassing the library.
func (g *admissionGate) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(g.node.config.Name),
		Addr:            []byte(g.node.network.LocalAddr()),
	}
}

// CheckCampaign implements transport.Gate. It returns an error if this node must not ask for votes.
func (g *admissionGate) CheckCampaign() error {
	switch {
	case !g.node.peerCoordinator.admissionState().MayVote(), g.node.hasFailed.Load():
		return admission.ErrNoVote
	case g.node.isFullAndNotNeeded():
		return admission.ErrDiskFull
	}
	return nil
}

// CheckOutgoing implements transport.Gate. It returns an error if nothing may be sent to the given node.
func (g *admissionGate) CheckOutgoing(to raft.ServerID) error {
	g.node.peerCoordinator.mu.Lock()
	defer g.node.peerCoordinator.mu.Unlock()
	return g.node.peerCoordinator.admission.CheckOutgoing(string(to),
		admission.DiskHealth{WriteStalled: g.isolated.Load()})
}
