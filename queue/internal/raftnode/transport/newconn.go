package transport

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

const (
	// rpcRequestPreVote is the byte that precedes a pre-vote request in the library's protocol.
	rpcRequestPreVote = 4
	// maxStatusBytes limits the response to a status request.
	maxStatusBytes = 1 << 20
)

// NewConn is an outgoing connection that Raft has not used yet.
type NewConn struct {
	Name    string // the node for which it is meant
	Address string // the host:port that was dialed
	conn    net.Conn
}

// RequestStatus sends a status request with the given header, and returns the header of the response. It speaks the
// library's protocol itself, because the library cannot send a request on a chosen connection.
func (c NewConn) RequestStatus(header raft.RPCHeader) (raft.RPCHeader, error) {
	var handle codec.MsgpackHandle
	var request []byte
	if err := codec.NewEncoderBytes(&request, &handle).Encode(&raft.RequestPreVoteRequest{RPCHeader: header}); err != nil {
		return raft.RPCHeader{}, fmt.Errorf("encoding a status request: %w", err)
	}
	if _, err := c.conn.Write(append([]byte{rpcRequestPreVote}, request...)); err != nil {
		return raft.RPCHeader{}, fmt.Errorf("sending a status request: %w", err)
	}
	// Nothing follows the response, so the buffer takes no bytes away from the library.
	decoder := codec.NewDecoder(bufio.NewReader(io.LimitReader(c.conn, maxStatusBytes)), &handle)
	var errorText string
	var response raft.RequestPreVoteResponse
	err := decoder.Decode(&errorText)
	if err == nil {
		err = decoder.Decode(&response)
	}
	if err == nil && errorText != "" {
		err = errors.New(errorText)
	}
	if err != nil {
		return raft.RPCHeader{}, fmt.Errorf("reading the status response: %w", err)
	}
	return response.RPCHeader, nil
}
