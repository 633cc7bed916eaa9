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

// Roster tracks the other live edges, to which this edge can delegate part of an event's deliveries. Each
// edge announces itself with a periodic hello message on the bus. A Roster is safe for concurrent use.
type Roster struct {
	// Edge is this edge's name, and Incarnation an ID that changes with each restart.
	Edge, Incarnation string
	// Publish publishes a hello on the bus.
	Publish func(*wire.EdgeHello) error

	mu          sync.Mutex
	lastHelloAt map[string]time.Time // by incarnation of the other edge
}

// Run publishes a hello every second until ctx is canceled, and then announces that this edge is leaving.
func (r *Roster) Run(ctx context.Context) {
	tick := notify.NewTicker(wire.HelloInterval)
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
func (r *Roster) HandleHello(hello *wire.EdgeHello) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if hello.GetLeaving() {
		delete(r.lastHelloAt, hello.GetIncarnation())
		return
	}
	if hello.GetIncarnation() == "" || hello.GetIncarnation() == r.Incarnation {
		return
	}
	if len(r.lastHelloAt) >= maxPeers {
		r.expirePeersLocked()
	}
	if r.lastHelloAt == nil {
		r.lastHelloAt = map[string]time.Time{}
	}
	if _, isKnown := r.lastHelloAt[hello.GetIncarnation()]; isKnown || len(r.lastHelloAt) < maxPeers {
		r.lastHelloAt[hello.GetIncarnation()] = time.Now()
	}
}

// Peers returns the incarnations of the edges that sent a hello recently, in no particular order.
func (r *Roster) Peers() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expirePeersLocked()
	peers := make([]string, 0, len(r.lastHelloAt))
	for incarnation := range r.lastHelloAt {
		peers = append(peers, incarnation)
	}
	return peers
}

func (r *Roster) expirePeersLocked() {
	for incarnation, lastSeenAt := range r.lastHelloAt {
		if time.Since(lastSeenAt) > wire.EdgeHelloTTL {
			delete(r.lastHelloAt, incarnation)
		}
	}
}
