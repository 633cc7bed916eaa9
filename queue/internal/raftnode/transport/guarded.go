package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// redialInterval is the delay between attempts to connect to a member that has entries waiting.
const redialInterval = 100 * time.Millisecond

var errNotStored = errors.New("the node could not store the entries; see its log")

// Gate decides which messages a node may send and receive. Its methods must be safe for concurrent use.
type Gate interface {
	// RejectIncoming returns a response or an error for a message that must not reach Raft, and nil, nil for any
	// other.
	RejectIncoming(message any) (response any, err error)
	// CheckOutgoing returns an error if nothing may be sent to the given node.
	CheckOutgoing(to raft.ServerID) error
	// Handshake contacts the given node, and returns an error if that fails or the node has a different history.
	Handshake(to raft.ServerID, address raft.ServerAddress) error
	// OfferSnapshot tells the given node the size of a snapshot, and returns an error if it has no space for it.
	OfferSnapshot(to raft.ServerID, address raft.ServerAddress, size int64) error
	// CheckCampaign returns an error if this node must not ask for votes.
	CheckCampaign() error
	// HandleStatusRequest responds to a status request, by which nodes exchange status reports. It is encoded
	// as a pre-vote request for term 0, which Raft itself never sends.
	HandleStatusRequest(req *raft.RequestPreVoteRequest) *raft.RequestPreVoteResponse
	// IsMember reports whether the given node is in the latest membership.
	IsMember(id raft.ServerID) bool
}

// GuardedTransport wraps the network transport of the Raft library, hashicorp/raft, and blocks the messages
// that this node must not send or receive. The library lets any node vote, even one that has lost its data,
// and keeps sending heartbeats while its disk is stalled.
type GuardedTransport struct {
	*Network
	// LogStore supplies further entries to add to outgoing AppendEntries requests, so that a lagging follower
	// catches up faster. Set it before Raft starts.
	LogStore raft.LogStore
	// Snapshots holds this node's latest snapshot. Set it before Raft starts.
	Snapshots raft.SnapshotStore
	// Confirmations tracks the followers' acknowledgements of this node's leadership.
	Confirmations Confirmations
	// StoredIndexes tracks how much of the log each follower has.
	StoredIndexes StoredIndexes
	// Pacer saves CPU while the leader is idle: it lowers the heartbeat rate to TicksPerTimeout per election
	// timeout, and makes the heartbeats to all followers go out together.
	Pacer Pacer

	lifetime        context.Context // done when the node stops
	gate            Gate
	raft            func() *raft.Raft // returns nil until Raft runs
	electionTimeout time.Duration
	incoming        chan raft.RPC
	handshakes      handshakes
	// failedRequests counts the heartbeats and other non-pipelined AppendEntries requests that failed.
	failedRequests atomic.Uint64
}

var (
	_ raft.Transport   = (*GuardedTransport)(nil)
	_ raft.WithPreVote = (*GuardedTransport)(nil)
)

// Options configures a GuardedTransport. All fields are required.
type Options struct {
	Gate Gate
	// Raft returns the Raft instance that uses the transport, or nil until it has started.
	Raft            func() *raft.Raft
	ElectionTimeout time.Duration
}

// NewGuardedTransport wraps network. lifetime must be canceled when the node stops. The caller must run
// ForwardIncoming.
func NewGuardedTransport(lifetime context.Context, network *Network, options Options) *GuardedTransport {
	return &GuardedTransport{
		Network:         network,
		Pacer:           Pacer{interval: options.ElectionTimeout / TicksPerTimeout, heartbeatDelayed: notify.NewSignal()},
		lifetime:        lifetime,
		gate:            options.Gate,
		raft:            options.Raft,
		electionTimeout: options.ElectionTimeout,
		incoming:        make(chan raft.RPC),
	}
}

// Consumer implements raft.Transport.
func (g *GuardedTransport) Consumer() <-chan raft.RPC { return g.incoming }

// ForwardIncoming passes permitted RPCs on to Raft until ctx is done. It responds to status requests itself.
func (g *GuardedTransport) ForwardIncoming(ctx context.Context) {
	for {
		select {
		case rpc := <-g.Network.Consumer():
			if req, ok := rpc.Command.(*raft.RequestPreVoteRequest); ok && req.Term == 0 {
				rpc.Respond(g.gate.HandleStatusRequest(req), nil)
				continue
			}
			if response, err := g.gate.RejectIncoming(rpc.Command); response != nil || err != nil {
				rpc.Respond(response, err)
				continue
			}
			if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
				g.skipCompactedEntries(req)
				g.matchAgainstSnapshot(req)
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

// SetHeartbeatHandler implements raft.Transport. Heartbeats that change no state bypass Consumer, so that a
// follower with a slow disk still responds to them. All others must go through Raft's main loop, because the
// library runs the handler concurrently with that loop. If a heartbeat deposed a leader between two steps of
// the loop, the leader would write its next entry with its successor's term. Raft cannot distinguish two
// entries with the same index and term, so the nodes' states would diverge permanently.
func (g *GuardedTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	g.Network.SetHeartbeatHandler(func(rpc raft.RPC) {
		if response, err := g.gate.RejectIncoming(rpc.Command); response != nil || err != nil {
			rpc.Respond(response, err)
			return
		}
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && g.IsRoutineHeartbeat(req.Term) {
			handle(rpc)
			return
		}
		select {
		case g.incoming <- rpc:
		case <-g.lifetime.Done():
			rpc.Respond(nil, raft.ErrRaftShutdown)
		}
	})
}

// IsRoutineHeartbeat reports whether a heartbeat of the given term changes neither this node's role
// (follower, candidate or leader) nor its term.
func (g *GuardedTransport) IsRoutineHeartbeat(term uint64) bool {
	r := g.raft()
	if r == nil {
		return false
	}
	ownTerm := r.CurrentTerm()
	return term < ownTerm || (term == ownTerm && r.State() == raft.Follower)
}

// RequestVote implements raft.Transport.
func (g *GuardedTransport) RequestVote(
	id raft.ServerID, address raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if err := g.gate.CheckCampaign(); err != nil {
		return err
	}
	return g.send(id, address, req.Term, func() error {
		return g.Network.RequestVote(id, address, req, resp)
	})
}

// RequestPreVote implements raft.WithPreVote.
func (g *GuardedTransport) RequestPreVote(
	id raft.ServerID, address raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if err := g.gate.CheckCampaign(); err != nil {
		return err
	}
	return g.send(id, address, req.Term, func() error {
		return g.Network.RequestPreVote(id, address, req, resp)
	})
}

// AppendEntries implements raft.Transport. It keeps redialing an unreachable member for which there are
// entries. The library would retry too, but with a backoff of up to 10 s. A node that was down for a few
// seconds would then respond to heartbeats at once but get its entries much later. In a rolling restart, the
// next node may be down by then, and nothing could be committed.
func (g *GuardedTransport) AppendEntries(
	id raft.ServerID, address raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if isHeartbeat(req) {
		g.Pacer.delayHeartbeat(g.lifetime, g.Confirmations.lastConfirmedAt(string(id), req.Term))
	}
	// If req has as many entries as the library puts into one request, add further ones from LogStore.
	g.extendBatch(req)
	for {
		var sentAt time.Time
		err := g.send(id, address, req.Term, func() error {
			sentAt = time.Now()
			return g.Network.AppendEntries(id, address, req, resp)
		})
		if err == nil {
			g.Confirmations.Record(string(id), sentAt, req.Term, resp.Term)
			g.StoredIndexes.record(string(id), req, resp)
			return checkStorageFailure(req, resp)
		}
		g.failedRequests.Add(1)
		var opErr *net.OpError
		if isHeartbeat(req) || !errors.As(err, &opErr) || opErr.Op != "dial" || !g.waitToRedial(id, req.Term) {
			return err
		}
	}
}

// checkStorageFailure returns an error if the follower's log matches req, but it could not store the entries, as with
// an exhausted disk quota.
//
// The library takes every rejection for a mismatch, and goes back by one entry each time. Finally it sends a snapshot
// that is older than the follower's log. The follower then deletes entries that it has acknowledged, and rejects all
// later ones (hashicorp/raft #697). After an error, the library repeats the same request instead.
func checkStorageFailure(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	isMismatch := resp.NoRetryBackoff
	if resp.Success || isMismatch || resp.Term > req.Term {
		return nil
	}
	return errNotStored
}

// isHeartbeat reports whether req is a heartbeat, which carries only the leader's identity and term.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && req.LeaderCommitIndex == 0
}

// waitToRedial waits for redialInterval, then reports whether this node still leads in term and peer is still
// a member.
func (g *GuardedTransport) waitToRedial(peer raft.ServerID, term uint64) bool {
	timer := time.NewTimer(redialInterval)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-g.lifetime.Done():
		return false
	}
	return g.isLeaderIn(term) && g.gate.IsMember(peer)
}

// isLeaderIn reports whether this node is the leader in the given term.
func (g *GuardedTransport) isLeaderIn(term uint64) bool {
	r := g.raft()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

// InstallSnapshot implements raft.Transport.
func (g *GuardedTransport) InstallSnapshot(
	id raft.ServerID, address raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	g.handshakes.set(id, req.Term, false) // the recipient cannot tell from a snapshot whether it contains its entries
	return g.send(id, address, req.Term, func() error {
		if err := g.gate.OfferSnapshot(id, address, req.Size); err != nil {
			return err
		}
		return g.Network.InstallSnapshot(id, address, req, resp, data)
	})
}
