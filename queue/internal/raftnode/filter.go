package raftnode

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// redialInterval is the delay between attempts to connect to a member that has entries waiting.
const redialInterval = 100 * time.Millisecond

// guardedTransport wraps the library's network transport and blocks the messages that this node must not send
// or receive. The library lets any node vote, even one that has lost its data, and keeps sending heartbeats
// while its disk is stalled (ADR 15).
type guardedTransport struct {
	*raft.NetworkTransport
	node     *Node
	log      raft.LogStore // read by extendBatch
	incoming chan raft.RPC

	// muted is set while a disk write is stalled. The node then neither sends nor accepts Raft messages.
	muted atomic.Bool
	pacer pacer
	// confirmations tracks the followers' acknowledgements of this node's leadership.
	confirmations confirmations
	// failures counts the heartbeats and other non-pipelined AppendEntries requests that failed.
	failures atomic.Uint64
	// leaderProgress is the leader's latest term and commit index. It is only recorded while this node is
	// being filled.
	leaderProgress atomic.Pointer[admission.Progress]
	// rejectedLeader is the last leader whose messages were rejected because this node is not admitted to its
	// cluster. On a single-node cluster, it may also be the last member of another cluster that requested
	// this node's status.
	rejectedLeader atomic.Pointer[Member]
}

var (
	_ raft.Transport   = (*guardedTransport)(nil)
	_ raft.WithPreVote = (*guardedTransport)(nil)
)

func newGuardedTransport(n *Node, transport *raft.NetworkTransport) *guardedTransport {
	return &guardedTransport{
		NetworkTransport: transport, node: n, incoming: make(chan raft.RPC),
		pacer: pacer{interval: n.config.ElectionTimeout / beatsPerTimeout, heartbeatHeld: notify.New()},
	}
}

// Consumer implements raft.Transport.
func (g *guardedTransport) Consumer() <-chan raft.RPC { return g.incoming }

// forwardIncoming passes permitted RPCs on to Raft until ctx is done. It responds to status requests itself.
func (g *guardedTransport) forwardIncoming(ctx context.Context) {
	for {
		select {
		case rpc := <-g.NetworkTransport.Consumer():
			if req, ok := rpc.Command.(*raft.RequestPreVoteRequest); ok && req.Term == 0 {
				rpc.Respond(g.node.peers.handleStatusRequest(req), nil)
				continue
			}
			if response, err := g.rejectIncoming(rpc.Command); response != nil || err != nil {
				rpc.Respond(response, err)
				continue
			}
			select {
			case g.incoming <- rpc:
			case <-ctx.Done():
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// rejectIncoming returns a response or an error for a message that must not reach Raft, and nil, nil for any
// other.
func (g *guardedTransport) rejectIncoming(message any) (response any, err error) {
	m, known := classifyMessage(message)
	if !known {
		return nil, nil
	}
	from := ""
	if header, ok := message.(raft.WithRPCHeader); ok {
		from = string(header.GetRPCHeader().ID)
	}
	var state admission.State
	g.node.peers.withAdmission(func(rules *admission.Node) { state, err = rules.State, rules.CheckIncoming(m, from, g.diskHealth()) })
	switch req := message.(type) {
	case *raft.RequestVoteRequest:
		if errors.Is(err, admission.ErrNoVote) {
			return &raft.RequestVoteResponse{RPCHeader: g.rpcHeader()}, nil
		}
	case *raft.RequestPreVoteRequest:
		if errors.Is(err, admission.ErrNoVote) {
			return &raft.RequestPreVoteResponse{RPCHeader: g.rpcHeader()}, nil
		}
	case *raft.AppendEntriesRequest:
		switch {
		case errors.Is(err, admission.ErrNotAccepting), errors.Is(err, admission.ErrAlone), errors.Is(err, admission.ErrUnknownLeader):
			g.recordRejectedLeader(req)
		case err == nil && req.LeaderCommitIndex > 0 && (state == admission.Refilling || state == admission.New): // heartbeats carry no commit index
			g.leaderProgress.Store(&admission.Progress{Term: req.Term, Commit: req.LeaderCommitIndex})
		}
	}
	return nil, err
}

// classifyMessage returns the type of a message. known is false for messages that are never rejected.
func classifyMessage(message any) (m admission.Message, known bool) {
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

func (g *guardedTransport) diskHealth() admission.DiskHealth {
	return admission.DiskHealth{Muted: g.muted.Load(), DiskFull: g.node.disk.Level() >= disk.Halted}
}

// recordRejectedLeader records the sender of a rejected request, and wakes the goroutine that will query its
// status.
func (g *guardedTransport) recordRejectedLeader(m *raft.AppendEntriesRequest) {
	address, _, _ := decodeAddress(raft.ServerAddress(m.Addr))
	g.rejectedLeader.Store(&Member{Name: string(m.ID), RaftAddress: address})
	g.node.peers.recheck.Send()
}

func (g *guardedTransport) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.node.config.Name), Addr: []byte(g.LocalAddr())}
}

// SetHeartbeatHandler implements raft.Transport. Heartbeats that change no state bypass Consumer, so that a
// follower with a slow disk still responds to them. All others must go through Raft's main loop, because the
// library runs the handler concurrently with that loop. If a heartbeat deposed a leader between two steps of
// the loop, the leader would write its next entry with its successor's term. Raft cannot distinguish two
// entries with the same index and term, so the nodes' states would diverge permanently (ADR 28).
func (g *guardedTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	g.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if response, err := g.rejectIncoming(rpc.Command); response != nil || err != nil {
			rpc.Respond(response, err)
			return
		}
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && g.isRoutineHeartbeat(req.Term) {
			handle(rpc)
			return
		}
		select {
		case g.incoming <- rpc:
		case <-g.node.lifetime.Done():
			rpc.Respond(nil, raft.ErrRaftShutdown)
		}
	})
}

// isRoutineHeartbeat reports whether a heartbeat of this term changes neither this node's Raft state nor its
// term.
func (g *guardedTransport) isRoutineHeartbeat(term uint64) bool {
	r := g.node.addresses.raft.Load()
	if r == nil {
		return false
	}
	own := r.CurrentTerm()
	return term < own || term == own && r.State() == raft.Follower
}

// RequestVote implements raft.Transport.
func (g *guardedTransport) RequestVote(id raft.ServerID, address raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := g.checkCampaign(id); err != nil {
		return err
	}
	return g.NetworkTransport.RequestVote(id, address, req, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (g *guardedTransport) RequestPreVote(id raft.ServerID, address raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := g.checkCampaign(id); err != nil {
		return err
	}
	return g.NetworkTransport.RequestPreVote(id, address, req, resp)
}

// checkCampaign returns an error if this node must not ask the given node for its vote.
func (g *guardedTransport) checkCampaign(to raft.ServerID) error {
	switch {
	case !g.node.peers.state().MayVote():
		return admission.ErrNoVote
	case g.node.disk.Level() >= disk.Halted && g.node.peers.hasVoterWithSpace():
		return admission.ErrDiskFull
	}
	return g.checkOutgoing(to)
}

func (g *guardedTransport) checkOutgoing(to raft.ServerID) error {
	g.node.peers.mu.Lock()
	defer g.node.peers.mu.Unlock()
	return g.node.peers.admission.CheckOutgoing(string(to), admission.DiskHealth{Muted: g.muted.Load()})
}

// AppendEntries implements raft.Transport. It keeps redialing an unreachable member for which there are
// entries. The library would retry too, but with a backoff of up to 10 s. A node that was down for a few
// seconds would then respond to heartbeats at once but get its entries much later, when the next node may
// already be down.
func (g *guardedTransport) AppendEntries(id raft.ServerID, address raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(req) {
		g.pacer.holdHeartbeat(g.node.lifetime, g.confirmations.lastConfirmed(string(id), req.Term))
	}
	g.extendBatch(req)
	for {
		if err := g.checkOutgoing(id); err != nil {
			return err
		}
		sent := time.Now()
		err := g.NetworkTransport.AppendEntries(id, address, req, resp)
		if err == nil {
			g.confirmations.record(string(id), sent, req.Term, resp.Term)
		} else {
			g.failures.Add(1)
		}
		var op *net.OpError
		if err == nil || isHeartbeat(req) || !errors.As(err, &op) || op.Op != "dial" || !g.waitToRedial(string(id), req.Term) {
			return err
		}
	}
}

// isHeartbeat reports whether req is a heartbeat, which carries only the leader's identity and term.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && req.LeaderCommitIndex == 0
}

// waitToRedial waits for redialInterval, then reports whether this node still leads in term and peer is still
// a member.
func (g *guardedTransport) waitToRedial(peer string, term uint64) bool {
	pause := time.NewTimer(redialInterval)
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-g.node.lifetime.Done():
		return false
	}
	return g.isLeaderIn(term) && g.node.addresses.suffrageOf(peer) != admission.NoMember
}

// isLeaderIn reports whether this node is the leader in the given term.
func (g *guardedTransport) isLeaderIn(term uint64) bool {
	r := g.node.addresses.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

// InstallSnapshot implements raft.Transport.
func (g *guardedTransport) InstallSnapshot(
	id raft.ServerID, address raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := g.checkOutgoing(id); err != nil {
		return err
	}
	return g.NetworkTransport.InstallSnapshot(id, address, req, resp, data)
}
