package transport

import (
	"io"
	"strings"

	"github.com/hashicorp/raft"
)

// Network wraps the library's network transport, which dials and pools its connections by address alone. Network adds
// the recipient's name to each address, so that StreamLayer can check which node it has reached, and so that a
// connection is used only for that node.
type Network struct {
	*raft.NetworkTransport
	Members MemberResolver
}

// target returns "name@host:port". It never leaves this process.
func (n *Network) target(id raft.ServerID, address raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "@" + n.Members.DialAddress(id, address))
}

func splitTarget(target raft.ServerAddress) (name, hostPort string) {
	at := strings.LastIndexByte(string(target), '@')
	return string(target[:max(at, 0)]), string(target[at+1:])
}

// AppendEntries implements raft.Transport.
func (n *Network) AppendEntries(
	id raft.ServerID, address raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	return n.NetworkTransport.AppendEntries(id, n.target(id, address), req, resp)
}

// AppendEntriesPipeline implements raft.Transport.
func (n *Network) AppendEntriesPipeline(id raft.ServerID, address raft.ServerAddress) (raft.AppendPipeline, error) {
	return n.NetworkTransport.AppendEntriesPipeline(id, n.target(id, address))
}

// RequestVote implements raft.Transport.
func (n *Network) RequestVote(
	id raft.ServerID, address raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	return n.NetworkTransport.RequestVote(id, n.target(id, address), req, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (n *Network) RequestPreVote(
	id raft.ServerID, address raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return n.NetworkTransport.RequestPreVote(id, n.target(id, address), req, resp)
}

// InstallSnapshot implements raft.Transport.
func (n *Network) InstallSnapshot(
	id raft.ServerID, address raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	return n.NetworkTransport.InstallSnapshot(id, n.target(id, address), req, resp, data)
}

// TimeoutNow implements raft.Transport.
func (n *Network) TimeoutNow(
	id raft.ServerID, address raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	return n.NetworkTransport.TimeoutNow(id, n.target(id, address), req, resp)
}
