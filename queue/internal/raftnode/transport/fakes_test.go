package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

const testElectionTimeout = 500 * time.Millisecond

// newTestTransport returns a transport that may send to anyone, and whose Raft instance has not started.
func newTestTransport(t *testing.T, network *raft.NetworkTransport) *GuardedTransport {
	return NewGuardedTransport(t.Context(), &Network{NetworkTransport: network, Members: plainAddresses{}}, Options{
		Gate:            openGate{},
		Raft:            func() *raft.Raft { return nil },
		ElectionTimeout: testElectionTimeout,
	})
}

// openGate is a Gate (the check of which Raft messages a node may send and receive) that allows all outgoing
// messages. Its other methods must not be called.
type openGate struct{ Gate }

func (openGate) CheckOutgoing(raft.ServerID) error { return nil }

func (openGate) Handshake(raft.ServerID, raft.ServerAddress) error { return nil }

// plainAddresses implements MemberResolver for a Network. Its addresses are just host:port, whereas
// a real node packs several addresses into one. Its other methods must not be called.
type plainAddresses struct{ MemberResolver }

func (plainAddresses) DialAddress(_ raft.ServerID, address raft.ServerAddress) string {
	return string(address)
}
