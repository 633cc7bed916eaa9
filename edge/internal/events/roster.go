package events

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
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

	mu    sync.Mutex
	peers map[string]peer // by incarnation
	// eventCalls counts the calls of the events that this edge has received since its last hello, and
	// announcedCalls is the count in that hello.
	eventCalls, announcedCalls uint64
}

// peer is what the last hello of another edge said.
type peer struct {
	lastHelloAt time.Time
	eventCalls  uint64
}

// helper is another edge that can take a share of an event.
type helper struct {
	incarnation string // changes when the edge restarts
	// isBusy means that the edge's own events need more than half as many calls as those of this edge.
	isBusy bool
}

// Run publishes a hello every second until ctx is canceled, and then announces that this edge is leaving.
func (r *Roster) Run(ctx context.Context) {
	tick := notify.NewTicker(wire.HelloInterval)
	defer tick.Stop()
	for {
		// The next hello makes up for a lost one.
		_ = r.Publish(r.takeHello())
		select {
		case <-tick.C:
		case <-ctx.Done():
			_ = r.Publish(&wire.EdgeHello{Edge: r.Edge, Incarnation: r.Incarnation, Leaving: true})
			return
		}
	}
}

// takeHello returns the hello to publish now, and starts a new count of event calls.
func (r *Roster) takeHello() *wire.EdgeHello {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.announcedCalls = r.eventCalls
	r.eventCalls = 0
	return &wire.EdgeHello{Edge: r.Edge, Incarnation: r.Incarnation, EventCalls: r.announcedCalls}
}

// countEvent records that this edge has received an event that needs the given number of calls.
func (r *Roster) countEvent(calls int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.eventCalls += uint64(calls)
}

// HandleHello records a hello from the bus. It ignores this edge's own.
func (r *Roster) HandleHello(hello *wire.EdgeHello) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if hello.GetLeaving() {
		delete(r.peers, hello.GetIncarnation())
		return
	}
	if hello.GetIncarnation() == "" || hello.GetIncarnation() == r.Incarnation {
		return
	}
	if len(r.peers) >= maxPeers {
		r.expirePeersLocked()
	}
	if r.peers == nil {
		r.peers = map[string]peer{}
	}
	if _, isKnown := r.peers[hello.GetIncarnation()]; isKnown || len(r.peers) < maxPeers {
		r.peers[hello.GetIncarnation()] = peer{lastHelloAt: time.Now(), eventCalls: hello.GetEventCalls()}
	}
}

// Peers returns the incarnations of the edges that sent a hello recently, in no particular order.
func (r *Roster) Peers() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expirePeersLocked()
	return slices.Collect(maps.Keys(r.peers))
}

// shuffledHelpers returns the same edges as Peers, in random order.
func (r *Roster) shuffledHelpers() []helper {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expirePeersLocked()
	helpers := make([]helper, 0, len(r.peers))
	for incarnation, p := range r.peers {
		helpers = append(helpers, helper{incarnation: incarnation, isBusy: p.eventCalls > r.announcedCalls/2})
	}
	rand.Shuffle(len(helpers), func(i, j int) { helpers[i], helpers[j] = helpers[j], helpers[i] })
	return helpers
}

func (r *Roster) expirePeersLocked() {
	for incarnation, p := range r.peers {
		if time.Since(p.lastHelloAt) > wire.EdgeHelloTTL {
			delete(r.peers, incarnation)
		}
	}
}
