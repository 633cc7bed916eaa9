package transport

import (
	"sync"

	"github.com/hashicorp/raft"
)

// handshakes remembers the nodes that have passed Gate.Handshake in the latest term.
type handshakes struct {
	mu     sync.Mutex
	term   uint64
	passed map[raft.ServerID]bool
}

func (h *handshakes) hasPassed(id raft.ServerID, term uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.term == term && h.passed[id]
}

func (h *handshakes) set(id raft.ServerID, term uint64, hasPassed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.passed == nil || h.term != term {
		h.term = term
		h.passed = map[raft.ServerID]bool{}
	}
	h.passed[id] = hasPassed
}

// send runs a request if the gate allows it. A handshake precedes the first request of a term, and the first after
// a failure, because either node may have been given another directory since they last met.
func (g *GuardedTransport) send(id raft.ServerID, address raft.ServerAddress, term uint64, request func() error) error {
	if !g.handshakes.hasPassed(id, term) {
		if err := g.gate.Handshake(id, address); err != nil {
			return err
		}
		g.handshakes.set(id, term, true)
	}
	err := g.gate.CheckOutgoing(id)
	if err == nil {
		err = request()
	}
	if err != nil {
		g.handshakes.set(id, term, false)
	}
	return err
}
