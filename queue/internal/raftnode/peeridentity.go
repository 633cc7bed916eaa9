package raftnode

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/transport"
)

// errWrongNode means that a member's address has led to another node, as it can while DNS lags behind a restart.
var errWrongNode = errors.New("the address leads to another node")

// otherClusterError means that the node that was reached has the member's name and address, but the data of another
// cluster. One of the two nodes has the wrong directory, and status helps to decide which.
type otherClusterError struct{ status admission.Status }

func (otherClusterError) Error() string { return admission.ErrOtherCluster.Error() }

// checkIdentity returns an error unless a new connection has reached the intended node of this cluster. Certificates
// cannot show that, because all nodes may share one.
//
// It sends a status request without a status. Every release responds to that with its name and status, and records
// nothing.
func (p *peerCoordinator) checkIdentity(conn transport.NewConn) error {
	header := p.node.gate.rpcHeader()
	header.Addr = nil
	response, err := conn.RequestStatus(header)
	if err != nil {
		return err
	}
	if name := string(response.ID); name != conn.Name {
		return fmt.Errorf("%w: got %q, want %q", errWrongNode, name, conn.Name)
	}
	peerStatus, err := decodeStatus(response)
	if err != nil {
		return err
	}
	if !peerStatus.IsOtherCluster(admission.Status{ClusterID: p.node.clusterID()}) {
		return nil
	}
	// It may be a member that has lost its directory and formed a cluster of one. Only this node's status can tell it.
	if _, err := conn.RequestStatus(p.statusHeader(conn.Name, p.ownStatus())); err != nil {
		return err
	}
	if peerStatus.Address != conn.Address {
		return fmt.Errorf("%w: got the %q of installation %s, whose address is %s",
			errWrongNode, conn.Name, peerStatus.ClusterID, peerStatus.Address)
	}
	return otherClusterError{peerStatus}
}

// requestStatus sends ownStatus to m, which need not be a known member, and returns m's status.
func (p *peerCoordinator) requestStatus(m Member, ownStatus admission.Status) (admission.Status, error) {
	var response raft.RequestPreVoteResponse
	err := p.node.network.RequestPreVote(raft.ServerID(m.Name), raft.ServerAddress(m.RaftAddress),
		&raft.RequestPreVoteRequest{RPCHeader: p.statusHeader(m.Name, ownStatus)}, &response)
	if other, ok := errors.AsType[otherClusterError](err); ok {
		return other.status, nil
	}
	if err != nil {
		return admission.Status{}, err // the library adds context
	}
	return decodeStatus(response.RPCHeader)
}

// statusHeader returns the header of a status request. Its Addr field carries the status as JSON.
func (p *peerCoordinator) statusHeader(recipient string, ownStatus admission.Status) raft.RPCHeader {
	ownStatus.LeadsRecipient = p.node.leads(recipient)
	header := p.node.gate.rpcHeader()
	header.Addr, _ = json.Marshal(ownStatus) // cannot fail with these fields
	return header
}

func decodeStatus(response raft.RPCHeader) (status admission.Status, err error) {
	if err := json.Unmarshal(response.Addr, &status); err != nil {
		return status, fmt.Errorf("decoding the status response: %w", err)
	}
	return status, nil
}
