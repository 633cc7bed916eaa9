package replica

import (
	"cmp"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// defaultSilenceTimeout is how long a WebSocket or event stream must carry no bytes to count as silent, unless the
// function has SlimFaas/StreamIdleTimeout.
const defaultSilenceTimeout = 5 * time.Second

// ConnectionKind classifies a call whose response has begun and goes on.
type ConnectionKind uint8

// The kinds of connection. From EventStream on they are standing connections: they have no end of their own, so a
// drain closes them.
const (
	Response         ConnectionKind = iota // a gRPC call, or a response with a length
	StreamedResponse                       // without a length; an event stream while it is idle
	EventStream
	WebSocket
	Upgraded // to any other protocol
	TCP      // to a function's TCP port
)

// Connection watches the traffic of a call whose response has begun. After SlimFaas/StreamIdleTimeout without traffic
// the call stops keeping the function awake, until the next byte. A standing connection is also closed when the
// replica's record asks for that. The methods of a nil Connection do nothing.
type Connection struct {
	lease       *Lease
	kind        ConnectionKind
	client      netip.Addr
	openedAt    time.Time
	wasAdmitted bool          // its request was admitted during a drain
	idleTimeout time.Duration // SlimFaas/StreamIdleTimeout, or zero
	// silenceTimeout is zero if silence changes nothing for this connection.
	silenceTimeout time.Duration
	onClose        func()
	lastActivityAt atomic.Int64 // Unix nanoseconds
	isSilent       atomic.Bool
	mustClose      atomic.Bool

	// Guarded by the mutex of the replica's connectionSet.
	timer      *time.Timer // runs check; not pending while the connection is silent and may stay open
	isStanding bool
	hasEnded   bool
}

// connectionSet holds the tracked connections to one replica.
type connectionSet struct {
	mu            sync.Mutex // guards the fields below, and the counted calls of the connections' leases
	open          map[*Connection]struct{}
	standingCount uint32
	closure       wire.Closure // from the replica's newest record
	closureSince  time.Time
	endsAdmitted  bool   // the replica is draining, and takes no requests of sessions
	closedSilent  uint32 // connections closed for their silence since the replica was last ready
}

// TrackConnection watches the lease's call until End. It returns nil if there is nothing to watch. idleTimeout is
// SlimFaas/StreamIdleTimeout, or zero.
//
// onClose is called at most once, when the connection must be closed because its replica is about to stop. It must not
// block, and is not called after End.
func (l *Lease) TrackConnection(
	kind ConnectionKind, client netip.Addr, idleTimeout time.Duration, onClose func(),
) *Connection {
	if kind < EventStream && idleTimeout <= 0 {
		return nil
	}
	now := time.Now()
	c := &Connection{
		lease: l, kind: kind, client: client.Unmap(), openedAt: now, wasAdmitted: l.isAdmitted,
		idleTimeout: idleTimeout, silenceTimeout: idleTimeout, onClose: onClose,
	}
	if kind == EventStream || kind == WebSocket {
		c.silenceTimeout = cmp.Or(idleTimeout, defaultSilenceTimeout)
	}
	c.lastActivityAt.Store(now.UnixNano())
	l.connection = c
	s := &l.state.connections
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[*Connection]struct{}{}
	}
	s.open[c] = struct{}{}
	c.update(now)
	return c
}

// RecordActivity notes that bytes have passed in either direction.
func (c *Connection) RecordActivity() {
	if c == nil || c.silenceTimeout <= 0 {
		return
	}
	c.lastActivityAt.Store(time.Now().UnixNano())
	if c.isSilent.Load() {
		c.check()
	}
}

// MustClose reports whether the connection's onClose has been called.
func (c *Connection) MustClose() bool { return c != nil && c.mustClose.Load() }

func (c *Connection) check() {
	s := &c.lease.state.connections
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.hasEnded && !c.MustClose() { // the bytes of a closing handshake must not cancel the sleep that caused it
		c.update(time.Now())
	}
}

// update brings the counts in line with the connection's traffic, closes it if the closure covers it, and schedules
// the next check. The set's mutex must be held.
func (c *Connection) update(now time.Time) {
	s := &c.lease.state.connections
	untilSilent := c.silenceTimeout - now.Sub(time.Unix(0, c.lastActivityAt.Load()))
	c.setSilent(c.silenceTimeout > 0 && untilSilent <= 0)
	switch {
	case c.mustClose.Load():
		return
	case !c.isStanding:
	case s.closure == wire.Closure_CLOSURE_ALL,
		// The request did not show that it opens an event stream, which a draining replica must not wait for.
		s.endsAdmitted && c.wasAdmitted && c.kind >= EventStream,
		s.closure == wire.Closure_CLOSURE_UPGRADED && (c.kind == WebSocket || c.kind == Upgraded):
		c.close()
		return
	case s.closure == wire.Closure_CLOSURE_SILENT && c.kind <= WebSocket:
		untilSilent = max(untilSilent, c.silenceTimeout-now.Sub(s.closureSince))
		if untilSilent <= 0 {
			s.closedSilent++
			c.close()
			return
		}
	}
	switch {
	case c.silenceTimeout <= 0 || untilSilent <= 0:
	case c.timer == nil:
		c.timer = time.AfterFunc(untilSilent, c.check)
	default:
		c.timer.Reset(untilSilent)
	}
}

// setSilent records whether the connection is silent, and with that whether it is standing and keeps the function
// awake. The set's mutex must be held.
func (c *Connection) setSilent(isSilent bool) {
	c.isSilent.Store(isSilent)
	c.setStanding(c.kind >= EventStream || (c.kind == StreamedResponse && isSilent))
	call := &c.lease.countedCall
	switch {
	case c.idleTimeout <= 0:
		call.MarkStanding(isSilent)
	case isSilent:
		call.MarkIdle()
	default:
		call.MarkActive()
		if c.isStanding {
			call.MarkStanding(false)
		}
	}
}

func (c *Connection) setStanding(isStanding bool) {
	s := &c.lease.state.connections
	switch {
	case isStanding && !c.isStanding:
		s.standingCount++
		c.lease.Function.set.standing.Store(c, s)
	case !isStanding && c.isStanding:
		s.standingCount--
		c.lease.Function.set.standing.Delete(c)
	}
	c.isStanding = isStanding
}

func (c *Connection) close() {
	c.mustClose.Store(true)
	c.onClose()
}

// end stops counting the connection and its call in one step, so that no report takes it for a request.
func (c *Connection) end() {
	s := &c.lease.state.connections
	s.mu.Lock()
	defer s.mu.Unlock()
	c.hasEnded = true
	if c.timer != nil {
		c.timer.Stop()
	}
	delete(s.open, c)
	wasStanding := c.isStanding
	c.setStanding(false)
	c.lease.endCall()
	if wasStanding && s.standingCount == 0 && s.closure != wire.Closure_CLOSURE_UNSPECIFIED {
		c.lease.Function.load.MarkChanged() // the scaler is waiting for the last one
	}
}

// applyRecord closes the connections that the replica's closure covers, including those that are added while it is in
// effect.
func (s *connectionSet) applyRecord(r *wire.Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.GetState() == wire.ReplicaState_REPLICA_STATE_READY {
		s.closedSilent = 0
	}
	endsAdmitted := r.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING && !r.GetKeepsSessions()
	if r.GetClosure() == s.closure && endsAdmitted == s.endsAdmitted {
		return
	}
	s.endsAdmitted = endsAdmitted
	now := time.Now()
	if r.GetClosure() != s.closure {
		s.closure = r.GetClosure()
		s.closureSince = now
	}
	for c := range s.open {
		c.update(now)
	}
}

// drainReport returns the counts of a draining replica's open calls, all taken at the same moment.
func (s *replicaState) drainReport() *wire.DrainReport {
	s.connections.mu.Lock()
	defer s.connections.mu.Unlock()
	open, admitted := s.countCalls()
	return &wire.DrainReport{
		Open: open, Admitted: admitted, Connections: s.connections.standingCount, ClosedSilent: s.connections.closedSilent,
	}
}
