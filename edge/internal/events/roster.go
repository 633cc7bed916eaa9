package events

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxPeers limits the number of other edges in a Roster.
const maxPeers = 1024

// Roster tracks the other edges that can help with an event, by the hellos they publish on the bus. It is
// safe for concurrent use.
type Roster struct {
	// Edge and Incarnation identify this edge.
	Edge, Incarnation string
	// Publish publishes a hello on the bus.
	Publish func(*wire.EdgeHello) error

	mu    sync.Mutex
	peers map[string]time.Time // time of the last hello, by incarnation
}

// Run publishes a hello every second until ctx is canceled, and then announces that this edge is leaving.
func (r *Roster) Run(ctx context.Context) {
	tick := notify.NewTicker(wire.HelloEvery)
	defer tick.Stop()
	for {
		// The next hello makes up for a lost one.
		_ = r.Publish(&wire.EdgeHello{Edge: r.Edge, Incarnation: r.Incarnation})
		select {
		case <-tick.C:
		case <-ctx.Done():
			_ = r.Publish(&wire.EdgeHello{Edge: r.Edge, Incarnation: r.Incarnation, Leaving: true})
			return
		}
	}
}

// HandleHello records a hello from the bus. It ignores this edge's own.
func (r *Roster) HandleHello(m *wire.EdgeHello) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.GetLeaving() {
		delete(r.peers, m.GetIncarnation())
		return
	}
	if m.GetIncarnation() == "" || m.GetIncarnation() == r.Incarnation {
		return
	}
	r.expirePeersLocked()
	if r.peers == nil {
		r.peers = map[string]time.Time{}
	}
	if _, known := r.peers[m.GetIncarnation()]; known || len(r.peers) < maxPeers {
		r.peers[m.GetIncarnation()] = time.Now()
	}
}

// Peers returns the incarnations of the edges that sent a hello recently, in no particular order.
func (r *Roster) Peers() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expirePeersLocked()
	peers := make([]string, 0, len(r.peers))
	for p := range r.peers {
		peers = append(peers, p)
	}
	return peers
}

func (r *Roster) expirePeersLocked() {
	for p, lastSeen := range r.peers {
		if time.Since(lastSeen) > wire.EdgeHelloTTL {
			delete(r.peers, p)
		}
	}
}
