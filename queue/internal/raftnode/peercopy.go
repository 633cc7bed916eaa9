package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

const (
	// copyRequestPrefix precedes the JSON of a copyRequest, which travels like a status request. The response has
	// Granted set if it is conclusive, and then carries the copy in Addr, or nothing if the member has no intact one.
	copyRequestPrefix = "payload:"
	// copyTimeout is how long the members have to respond. An edge's deliveries may be waiting meanwhile.
	copyTimeout = 2 * time.Second
)

// errNoCopy means that every member has responded, and none has an intact copy.
var errNoCopy = errors.New("no member has an intact copy")

// copyRequest asks a member for its copy of a payload.
type copyRequest struct {
	ClusterID    string `json:"cluster"`
	Key          []byte `json:"key"`
	AppliedIndex uint64 `json:"applied"` // no later entry has stored the payload
}

// copyFromPeer asks all other members for a payload, and replaces this node's copy with the first intact one.
func (n *Node) copyFromPeer(key []byte) (peer string, err error) {
	ctx, cancel := context.WithTimeout(n.lifetime, copyTimeout)
	defer cancel()
	request := copyRequest{ClusterID: n.clusterID(), Key: key, AppliedIndex: n.store.AppliedIndex()}
	members := n.addresses.currentMembers()
	responses := make(chan copyResponse, len(members))
	undecided := map[string]bool{}
	for _, m := range members {
		if m.Name != n.config.Name {
			undecided[m.Name] = true
			go func() { responses <- n.requestCopy(m, request) }() // ends with the transport's timeout
		}
	}
	for range len(undecided) {
		var r copyResponse
		select {
		case r = <-responses:
		case <-ctx.Done():
		}
		if len(r.exported) > 0 {
			return r.peer, n.store.RepairPayload(key, r.exported)
		}
		delete(undecided, r.peer)
	}
	if len(undecided) > 0 {
		return "", fmt.Errorf("a copy may exist on %s, which must be running, upgraded and caught up",
			joinNames(slices.Sorted(maps.Keys(undecided))))
	}
	return "", errNoCopy
}

// copyResponse is a member's conclusive response, or the zero value.
type copyResponse struct {
	peer     string
	exported []byte
}

func (n *Node) requestCopy(m Member, request copyRequest) copyResponse {
	encoded, _ := json.Marshal(request) // cannot fail with these fields
	header := n.gate.rpcHeader()
	header.Addr = append([]byte(copyRequestPrefix), encoded...)
	// Each pooled connection may date from before the member's restart.
	for range connectionsPerPeer + 1 {
		var response raft.RequestPreVoteResponse
		err := n.network.RequestPreVote(raft.ServerID(m.Name), raft.ServerAddress(m.RaftAddress),
			&raft.RequestPreVoteRequest{RPCHeader: header}, &response)
		if err == nil && response.Granted {
			return copyResponse{peer: m.Name, exported: response.Addr}
		}
		if err == nil || n.lifetime.Err() != nil {
			break
		}
	}
	return copyResponse{}
}

// handleCopyRequest responds to requestCopy. It attempts no repair, so that two nodes do not keep asking each other.
func (n *Node) handleCopyRequest(sender raft.ServerID, encoded []byte) *raft.RequestPreVoteResponse {
	response := &raft.RequestPreVoteResponse{RPCHeader: n.gate.rpcHeader()}
	response.Addr = nil
	var request copyRequest
	if json.Unmarshal(encoded, &request) != nil || request.ClusterID != n.clusterID() {
		return response
	}
	mayBeInLog := n.hasUnappliedCommand(request.AppliedIndex)
	exported, err := n.store.ExportPayload(request.Key)
	_, isDamaged := errors.AsType[*statestore.PayloadError](err)
	switch {
	case err == nil && n.gate.IsMember(sender):
		response.Granted = true
		response.Addr = exported
	case isDamaged, errors.Is(err, statestore.ErrLost):
		response.Granted = true
	case errors.Is(err, statestore.ErrNotFound):
		response.Granted = !mayBeInLog
	default:
		n.stopIfDamaged(err)
	}
	return response
}

// hasUnappliedCommand reports whether the log has a command, up to the given index, that is not in the store yet.
func (n *Node) hasUnappliedCommand(upTo uint64) bool {
	for index := n.store.AppliedIndex() + 1; index <= min(upTo, n.raft.LastIndex()); index++ {
		var entry raft.Log
		if n.checksummedLog.GetLog(index, &entry) != nil || entry.Type == raft.LogCommand {
			return true
		}
	}
	return false
}
