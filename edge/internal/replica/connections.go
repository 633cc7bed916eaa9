package replica

import (
	"cmp"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/timescale"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// defaultSilenceTimeout is how long a WebSocket or event stream must carry no bytes to count as silent, unless the
// function has SlimFaas/StreamIdleTimeout.
const defaultSilenceTimeout = 5 * time.Second

// feedSilenceTimeout is how long a feed must carry no bytes to count as a standing connection in a group switch.
const feedSilenceTimeout = 30 * time.Second

// ConnectionKind classifies a call whose response has begun and goes on.
type ConnectionKind uint8

// The kinds of connection. From EventStream on they are standing connections: they have no end of their own, so a
// drain closes them. A StreamedGet or GRPC whose body has begun is a feed, which may or may not have an end.
const (
	Response         ConnectionKind = iota // with a length
	StreamedResponse                       // without a length; an event stream while it is idle
	StreamedGet                            // a StreamedResponse to a GET
	GRPC                                   // never idle before its first message, because it may be a slow unary call
	EventStream
	WebSocket
	Upgraded // to any other protocol
	TCP      // to a function's TCP port
)

// Connection watches the traffic of a call whose response has begun. After SlimFaas/StreamIdleTimeout without traffic
// the call stops keeping the function awake, until the next byte. A standing connection is also closed when the
// replica's record asks for that. The methods of a nil Connection do nothing.
type Connection struct {
	lease          *Lease
	kind           ConnectionKind
	client         netip.Addr
	openedAt       time.Time
	wasAdmitted    bool          // its request was admitted during a drain
	idleTimeout    time.Duration // SlimFaas/StreamIdleTimeout, or zero
	onClose        func()
	lastActivityAt atomic.Int64 // Unix nanoseconds
	isSilent       atomic.Bool
	isBlocked      atomic.Bool // see SetBlocked
	isFeed         atomic.Bool
	mustClose      atomic.Bool

	// Guarded by the mutex of the replica's connectionSet.
	timer      *time.Timer // runs check when time alone may change the connection's state
	feedSince  time.Time
	feedLimit  time.Duration // how long a feed that a restart has admitted may delay its last hold
	hasExpired bool          // feedLimit has passed
	isStanding bool
	hasEnded   bool
}

// connectionSet holds the tracked connections to one replica.
type connectionSet struct {
	mu            sync.Mutex // guards the fields below, and the counted calls of the connections' leases
	open          map[*Connection]struct{}
	standingCount uint32
	closedSilent  uint32 // connections closed as silent or as relays since the replica was last ready
	connectionRules
	closureSince time.Time
	lastHoldAt   time.Time // when the replica stopped serving during this drain, or zero
}

// connectionRules are what the newest record says about the connections to a replica.
type connectionRules struct {
	closure      wire.Closure
	endsAdmitted bool // the replica is draining, and takes no requests of sessions
	serves       bool
	yieldsGroup  bool
}

// TrackConnection watches the lease's call until End. It returns nil if there is nothing to watch. idleTimeout is
// SlimFaas/StreamIdleTimeout, or zero.
//
// onClose is called at most once, when the connection must be closed because its replica is about to stop. It must not
// block, and is not called after End.
func (l *Lease) TrackConnection(
	kind ConnectionKind, client netip.Addr, idleTimeout time.Duration, onClose func(),
) *Connection {
	if kind < StreamedGet && idleTimeout <= 0 {
		return nil
	}
	now := time.Now()
	c := &Connection{
		lease:       l,
		kind:        kind,
		client:      client.Unmap(),
		openedAt:    now,
		wasAdmitted: l.isAdmitted,
		idleTimeout: idleTimeout,
		onClose:     onClose,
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
	if c == nil || (c.kind > WebSocket && c.idleTimeout <= 0) {
		return
	}
	c.lastActivityAt.Store(time.Now().UnixNano())
	if c.isSilent.Load() {
		c.check()
	}
}

// RecordBody is RecordActivity for a part of the response body. callTimeout is the function's HttpTimeout. A feed gets
// half of it in the last hold of a restart, which leaves the held calls the other half for the new replica's start.
func (c *Connection) RecordBody(callTimeout time.Duration) {
	c.RecordActivity()
	if c == nil || (c.kind != StreamedGet && c.kind != GRPC) || c.isFeed.Load() {
		return
	}
	s := &c.lease.state.connections
	s.mu.Lock()
	defer s.mu.Unlock()
	c.isFeed.Store(true)
	c.feedSince = time.Now()
	c.feedLimit = callTimeout / 2
	c.update(c.feedSince)
}

// SetBlocked notes whether a part of the response is waiting for the caller to take it. A slow reader can take minutes
// to ask for more, which is no silence of its feed.
func (c *Connection) SetBlocked(isBlocked bool) {
	if c == nil || !c.isFeed.Load() {
		return
	}
	if !isBlocked {
		c.RecordActivity() // first, so that no check takes the wait for a silence
	}
	c.isBlocked.Store(isBlocked)
}

// MustClose reports whether the connection's onClose has been called.
func (c *Connection) MustClose() bool { return c != nil && c.mustClose.Load() }

func (c *Connection) check() {
	s := &c.lease.state.connections
	s.mu.Lock()
	defer s.mu.Unlock()
	c.update(time.Now())
}

// update brings the counts in line with the connection's traffic, closes it if the closure covers it, and schedules
// the next check. The set's mutex must be held.
func (c *Connection) update(now time.Time) {
	if c.hasEnded || c.MustClose() { // the bytes of a closing handshake must not cancel the sleep that caused it
		return
	}
	var untilCheck time.Duration
	hasPassed := func(since time.Time, timeout time.Duration) bool {
		left := timeout - now.Sub(since)
		if left > 0 {
			untilCheck = min(cmp.Or(untilCheck, left), left)
		}
		return left <= 0
	}
	c.classify(hasPassed)
	s := &c.lease.state.connections
	closesRelays := s.closure == wire.Closure_CLOSURE_RELAYS
	closesSilent := closesRelays || s.closure == wire.Closure_CLOSURE_SILENT
	switch {
	case !c.isStanding:
	case s.closure == wire.Closure_CLOSURE_ALL,
		// The request did not show that it opens an event stream, which a draining replica must not wait for.
		s.endsAdmitted && c.wasAdmitted && !c.lease.isServed && c.kind >= EventStream,
		s.closure == wire.Closure_CLOSURE_UPGRADED && (c.kind == WebSocket || c.kind == Upgraded):
		c.close()
	case closesRelays && (c.kind == EventStream || c.kind == WebSocket),
		closesSilent && c.kind <= WebSocket && c.isSilent.Load() &&
			hasPassed(s.closureSince, cmp.Or(c.idleTimeout, defaultSilenceTimeout)):
		s.closedSilent++
		c.close()
	}
	switch {
	case untilCheck == 0:
	case c.timer == nil:
		c.timer = time.AfterFunc(untilCheck, c.check)
	default:
		c.timer.Reset(untilCheck)
	}
}

// classify decides whether the connection is silent, is standing, and keeps its function awake. The set's mutex must
// be held.
func (c *Connection) classify(hasPassed func(since time.Time, timeout time.Duration) bool) {
	s := &c.lease.state.connections
	isFeed := c.isFeed.Load()
	isBlocked := c.isBlocked.Load()
	activeAt := time.Unix(0, c.lastActivityAt.Load())
	isIdle := c.idleTimeout > 0 && (c.kind != GRPC || isFeed) && hasPassed(activeAt, c.idleTimeout)
	isSilent := isIdle
	switch {
	case isFeed && s.yieldsGroup:
		isSilent = isIdle || hasPassed(activeAt, timescale.Of(feedSilenceTimeout))
	case c.kind == EventStream || c.kind == WebSocket:
		isSilent = hasPassed(activeAt, cmp.Or(c.idleTimeout, defaultSilenceTimeout))
	}
	c.isSilent.Store(isSilent)
	c.hasExpired = isFeed && c.wasAdmitted && !s.lastHoldAt.IsZero() &&
		hasPassed(s.lastHoldAt, c.feedLimit) && hasPassed(c.feedSince, c.feedLimit)
	c.setStanding(c.kind >= EventStream || c.hasExpired || (isSilent && c.kind != Response && !isBlocked))

	call := &c.lease.countedCall
	if isIdle {
		call.MarkIdle()
		return
	}
	call.MarkActive()
	if c.isStanding {
		call.MarkStanding(isSilent)
	} else {
		call.MarkRequest()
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
func (s *connectionSet) applyRecord(r *wire.Replica, yieldsGroup bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.GetState() == wire.ReplicaState_REPLICA_STATE_READY {
		s.closedSilent = 0
	}
	isDraining := r.GetState() == wire.ReplicaState_REPLICA_STATE_DRAINING
	rules := connectionRules{
		closure:      r.GetClosure(),
		endsAdmitted: isDraining && !r.GetKeepsSessions(),
		serves:       r.GetServes(),
		yieldsGroup:  yieldsGroup,
	}
	if rules == s.connectionRules {
		return
	}
	now := time.Now()
	if rules.closure != s.closure {
		s.closureSince = now
	}
	if !isDraining || rules.serves {
		s.lastHoldAt = time.Time{}
	} else if s.serves {
		s.lastHoldAt = now
	}
	s.connectionRules = rules
	for c := range s.open {
		c.update(now)
	}
}
