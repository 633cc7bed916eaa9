package replica

import (
	"context"
	"sync"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// ConnectionKind is a kind of connection that has no end of its own, so that a drain cannot wait for it.
type ConnectionKind uint8

// The kinds of connection.
const (
	Upgraded ConnectionKind = iota // a WebSocket or the like
	TCP                            // a connection to a function's TCP port
)

// connectionSet holds the upgraded and TCP connections to one replica, and ends those that the scaler wants closed.
type connectionSet struct {
	mu      sync.Mutex
	open    map[*connection]struct{}
	closure wire.Closure // from the replica's newest record
}

type connection struct {
	kind   ConnectionKind
	cancel context.CancelFunc
}

// cancelIfCovered ends the connection if closure covers its kind.
func (c *connection) cancelIfCovered(closure wire.Closure) {
	if closure == wire.Closure_CLOSURE_ALL || (closure == wire.Closure_CLOSURE_UPGRADED && c.kind == Upgraded) {
		c.cancel()
	}
}

// applyClosure ends the connections that closure covers, including those that are added while it is in effect.
func (s *connectionSet) applyClosure(closure wire.Closure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if closure == s.closure {
		return
	}
	s.closure = closure
	for c := range s.open {
		c.cancelIfCovered(closure)
	}
}

func (s *connectionSet) add(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[*connection]struct{}{}
	}
	s.open[c] = struct{}{}
	c.cancelIfCovered(s.closure)
}

// remove forgets a connection, and reports whether it was the last one for which the scaler waits.
func (s *connectionSet) remove(c *connection) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
	return len(s.open) == 0 && s.closure != wire.Closure_CLOSURE_UNSPECIFIED
}

func (s *connectionSet) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

// TrackConnection registers the lease's call as a connection. The returned context is also done when the connection
// must be closed because its replica is about to stop. Call untrack once it is closed.
func (l *Lease) TrackConnection(ctx context.Context, kind ConnectionKind) (_ context.Context, untrack func()) {
	ctx, cancel := context.WithCancel(ctx)
	c := &connection{kind: kind, cancel: cancel}
	l.state.connections.add(c)
	return ctx, func() {
		cancel()
		if l.state.connections.remove(c) {
			l.Function.load.MarkChanged()
		}
	}
}
