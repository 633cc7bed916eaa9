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

// dialEvery is the pause between two attempts to connect to a member for which there are entries.
const dialEvery = 100 * time.Millisecond

// filter stands between Raft and the transport. The library does not ask whether a node may vote, and goes on sending
// heartbeats while its disk hangs (ADR 15). The filter refuses both.
type filter struct {
	*raft.NetworkTransport
	node *Node
	log  raft.LogStore // for fill
	in   chan raft.RPC

	mute atomic.Bool
	pace pacer
	// confirmations of this node's leadership.
	confirmations confirmations
	// failures counts the heartbeats and other single append messages that got no answer.
	failures atomic.Uint64
	// heard is what the leader said last about what is committed, for a node that is being filled.
	heard atomic.Pointer[admission.Progress]
	// caller is the leader that last sent something to a node that accepts nothing. For a node that is alone in its
	// cluster, it is also the member of another cluster that asked last.
	caller atomic.Pointer[Member]
}

var (
	_ raft.Transport   = (*filter)(nil)
	_ raft.WithPreVote = (*filter)(nil)
)

func newFilter(n *Node, transport *raft.NetworkTransport) *filter {
	return &filter{
		NetworkTransport: transport, node: n, in: make(chan raft.RPC),
		pace: pacer{every: n.config.ElectionTimeout / beatsPerTimeout, held: notify.New()},
	}
}

// Consumer implements raft.Transport.
func (g *filter) Consumer() <-chan raft.RPC { return g.in }

// pass passes incoming messages on, until the node's life ends.
func (g *filter) pass(life context.Context) {
	for {
		select {
		case rpc := <-g.NetworkTransport.Consumer():
			if question, ok := rpc.Command.(*raft.RequestPreVoteRequest); ok && question.Term == 0 {
				rpc.Respond(g.node.peers.answer(question), nil)
				continue
			}
			if response, err := g.refuse(rpc.Command); response != nil || err != nil {
				rpc.Respond(response, err)
				continue
			}
			select {
			case g.in <- rpc:
			case <-life.Done():
				return
			}
		case <-life.Done():
			return
		}
	}
}

// refuse returns the answer to a message that must not reach Raft.
func (g *filter) refuse(message any) (response any, err error) {
	m, known := kindOf(message)
	if !known {
		return nil, nil
	}
	from := ""
	if header, ok := message.(raft.WithRPCHeader); ok {
		from = string(header.GetRPCHeader().ID)
	}
	var is admission.State
	g.node.peers.decide(func(rules *admission.Node) { is, err = rules.State, rules.Refuses(m, from, g.trouble()) })
	switch q := message.(type) {
	case *raft.RequestVoteRequest:
		if errors.Is(err, admission.ErrNoVote) {
			return &raft.RequestVoteResponse{RPCHeader: g.header()}, nil
		}
	case *raft.RequestPreVoteRequest:
		if errors.Is(err, admission.ErrNoVote) {
			return &raft.RequestPreVoteResponse{RPCHeader: g.header()}, nil
		}
	case *raft.AppendEntriesRequest:
		switch {
		case errors.Is(err, admission.ErrTakesNothing), errors.Is(err, admission.ErrAlone), errors.Is(err, admission.ErrUnknownLeader):
			g.called(q)
		case err == nil && q.LeaderCommitIndex > 0 && (is == admission.Refilling || is == admission.New): // a heartbeat does not say it
			g.heard.Store(&admission.Progress{Term: q.Term, Commit: q.LeaderCommitIndex})
		}
	}
	return nil, err
}

// kindOf returns the kind of a message. known is false for messages that are never refused.
func kindOf(message any) (m admission.Message, known bool) {
	switch q := message.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return admission.AskVote, true
	case *raft.TimeoutNowRequest:
		return admission.Stand, true
	case *raft.AppendEntriesRequest:
		if len(q.Entries) == 0 {
			return admission.Heartbeat, true
		}
		return admission.Entries, true
	case *raft.InstallSnapshotRequest:
		return admission.Snapshot, true
	default:
		return 0, false
	}
}

// trouble is what is wrong with this node's disk.
func (g *filter) trouble() admission.Own {
	return admission.Own{Silent: g.mute.Load(), DiskFull: g.node.disk.Level() >= disk.Halted}
}

// called notes that a leader has called. The leader is then asked in turn.
func (g *filter) called(m *raft.AppendEntriesRequest) {
	address, _, _ := decodeAddress(raft.ServerAddress(m.Addr))
	g.caller.Store(&Member{Name: string(m.ID), RaftAddress: address})
	g.node.peers.stirred.Send()
}

func (g *filter) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.node.config.Name), Addr: []byte(g.LocalAddr())}
}

// SetHeartbeatHandler implements raft.Transport. Heartbeats that change nothing go past Consumer, so that a follower
// with a slow disk still answers them. The others must not. The library handles them beside its own loop. If one of
// them deposes a leader between two steps of that loop, the leader writes its next entry with its successor's term. Two
// entries with the same index and term are never told apart, and the nodes' states differ for good (ADR 28).
func (g *filter) SetHeartbeatHandler(handle func(raft.RPC)) {
	g.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if response, err := g.refuse(rpc.Command); response != nil || err != nil {
			rpc.Respond(response, err)
			return
		}
		if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && g.routine(q.Term) {
			handle(rpc)
			return
		}
		select {
		case g.in <- rpc:
		case <-g.node.life.Done():
			rpc.Respond(nil, raft.ErrRaftShutdown)
		}
	})
}

// routine says that a heartbeat of this term changes neither this node's state nor its term.
func (g *filter) routine(term uint64) bool {
	r := g.node.where.raft.Load()
	if r == nil {
		return false
	}
	own := r.CurrentTerm()
	return term < own || term == own && r.State() == raft.Follower
}

// RequestVote implements raft.Transport.
func (g *filter) RequestVote(id raft.ServerID, at raft.ServerAddress, q *raft.RequestVoteRequest, a *raft.RequestVoteResponse) error {
	if err := g.mayStand(id); err != nil {
		return err
	}
	return g.NetworkTransport.RequestVote(id, at, q, a)
}

// RequestPreVote implements raft.WithPreVote.
func (g *filter) RequestPreVote(id raft.ServerID, at raft.ServerAddress, q *raft.RequestPreVoteRequest, a *raft.RequestPreVoteResponse) error {
	if err := g.mayStand(id); err != nil {
		return err
	}
	return g.NetworkTransport.RequestPreVote(id, at, q, a)
}

func (g *filter) mayStand(before raft.ServerID) error {
	switch {
	case !g.node.peers.state().MayVote():
		return admission.ErrNoVote
	case g.node.disk.Level() >= disk.Halted && g.node.peers.anyRoomier():
		return admission.ErrDiskFull
	}
	return g.maySend(before)
}

func (g *filter) maySend(to raft.ServerID) error {
	g.node.peers.mu.Lock()
	defer g.node.peers.mu.Unlock()
	return g.node.peers.rules.RefusesToSend(string(to), admission.Own{Silent: g.mute.Load()})
}

// AppendEntries implements raft.Transport. Entries for a member that cannot be reached wait here. The library would try
// again, too, but after pauses that double up to 10 s. A node that was down for some seconds would then answer
// heartbeats at once, and get entries only so much later, when the next node may be down already.
func (g *filter) AppendEntries(id raft.ServerID, at raft.ServerAddress, q *raft.AppendEntriesRequest, a *raft.AppendEntriesResponse) error {
	if isHeartbeat(q) {
		g.pace.holdHeartbeat(g.node.life, g.confirmations.last(string(id), q.Term))
	}
	g.fill(q)
	for {
		if err := g.maySend(id); err != nil {
			return err
		}
		sent := time.Now()
		err := g.NetworkTransport.AppendEntries(id, at, q, a)
		if err == nil {
			g.confirmations.answered(string(id), sent, q.Term, a.Term)
		} else {
			g.failures.Add(1)
		}
		var op *net.OpError
		if err == nil || isHeartbeat(q) || !errors.As(err, &op) || op.Op != "dial" || !g.dialAgain(string(id), q.Term) {
			return err
		}
	}
}

// isHeartbeat recognises a heartbeat: in it the library says only who leads.
func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return len(q.Entries) == 0 && q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && q.LeaderCommitIndex == 0
}

// dialAgain waits. It returns whether this node still leads in the term, and the other node is still a member.
func (g *filter) dialAgain(other string, term uint64) bool {
	pause := time.NewTimer(dialEvery)
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-g.node.life.Done():
		return false
	}
	return g.leads(term) && g.node.where.suffrage(other) != admission.NoMember
}

// leads says whether this node leads in the term.
func (g *filter) leads(term uint64) bool {
	r := g.node.where.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
}

// InstallSnapshot implements raft.Transport.
func (g *filter) InstallSnapshot(
	id raft.ServerID, at raft.ServerAddress, q *raft.InstallSnapshotRequest, a *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := g.maySend(id); err != nil {
		return err
	}
	return g.NetworkTransport.InstallSnapshot(id, at, q, a, data)
}
