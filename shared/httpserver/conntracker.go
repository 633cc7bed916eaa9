package httpserver

import (
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// firstRequestGracePeriod is how long a new connection may take to send its first request. After that, a
// shutdown no longer waits for it, and it is the first to be closed when connections or file descriptors run short.
const firstRequestGracePeriod = 500 * time.Millisecond

// connTracker tracks the open connections of a server by state, and enforces the connection limits. A
// hijacked connection belongs to its handler and is no longer tracked.
type connTracker struct {
	maxConns        int                   // maximum number of open connections; 0 means no limit
	perAddressLimit int                   // maximum per client address; 0 means no limit
	isExempt        func(netip.Addr) bool // exempts addresses from perAddressLimit; may be nil
	wakeMonitor     notify.Signal         // wakes the monitor goroutine when a disconnect Watch starts

	mu        sync.Mutex // guards the fields below, and the tracking fields of each conn
	openConns map[*conn]struct{}
	// activeCount is the number of connections with a request in progress.
	activeCount int
	// evictionCount is the number of connections closed so far to stay within a limit.
	evictionCount uint64
	// idleList is the sentinel of a circular list of idle connections. idleList.next has been idle for
	// longest.
	idleList conn
	// silentList is the same for new connections that have not begun a request.
	silentList conn
	// openByClientNet counts the open connections of each address to which perAddressLimit applies.
	openByClientNet map[netip.Prefix]int
	// activeList is the sentinel of a circular list of connections with a request in progress.
	activeList conn
}

func newConnTracker(limit, perAddressLimit int, isExempt func(netip.Addr) bool) *connTracker {
	ct := &connTracker{
		maxConns:        limit,
		perAddressLimit: perAddressLimit,
		isExempt:        isExempt,
		wakeMonitor:     notify.NewSignal(),
		openConns:       map[*conn]struct{}{},
		openByClientNet: map[netip.Prefix]int{},
	}
	ct.idleList.prev, ct.idleList.next = &ct.idleList, &ct.idleList
	ct.activeList.prev, ct.activeList.next = &ct.activeList, &ct.activeList
	ct.silentList.prev = &ct.silentList
	ct.silentList.next = &ct.silentList
	return ct
}

// setState is the http.Server.ConnState hook. A connection is active while a request is in progress,
// including the reading of its header. An HTTP/2 connection is idle while it has no stream.
func (ct *connTracker) setState(c net.Conn, state http.ConnState) {
	tracked := unwrapConn(c)
	if tracked == nil {
		return // a connection of runSimulated
	}
	if state == http.StateHijacked && tracked.isLeavingNetHTTP {
		return
	}
	tracked.resetRequestFlags(state)
	if state == http.StateClosed || state == http.StateHijacked {
		tracked.closeResource()
	}
	if victim := ct.applyState(tracked, state); victim != nil {
		_ = victim.Close() // the goroutine that reads the connection will report StateClosed
	}
}

// applyState records the new state. If a new connection exceeds the total or the per-address limit,
// applyState returns the connection to close; see chooseVictim.
func (ct *connTracker) applyState(c *conn, state http.ConnState) (victim *conn) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if c.state == http.StateActive {
		ct.activeCount--
	}
	c.unlink()
	c.state = state
	switch state {
	case http.StateNew:
		if _, isTracked := ct.openConns[c]; isTracked || c.evicted {
			c.acceptedAt = time.Now()
			return nil // already tracked: it has sent its first byte, or the fast path has passed it to net/http
		}
		ct.openConns[c], c.wakeMonitor = struct{}{}, ct.wakeMonitor
		ct.linkSilent(c)
		c.age = connAge{openedAt: c.acceptedAt, jitter: rand.Float64()}
		overAddressLimit := ct.addAndCheckAddressLimit(c)
		if !overAddressLimit && (ct.maxConns == 0 || len(ct.openConns) <= ct.maxConns) {
			return nil
		}
		victim = ct.chooseVictim(c, overAddressLimit)
		victim.unlink()
		victim.evicted = true
		ct.remove(victim)
		ct.evictionCount++
		return victim
	case http.StateActive:
		ct.activeCount++
		c.linkBefore(&ct.activeList)
	case http.StateIdle:
		c.idleSince = time.Now()
		if !c.evicted {
			c.linkBefore(&ct.idleList)
		}
	case http.StateClosed, http.StateHijacked:
		ct.remove(c)
	}
	return nil
}

// chooseVictim returns the connection to close for newcomer, among those of its address if sameClient is set. It
// prefers the longest silent one, and then the longest idle one. A connection that was opened a moment ago comes
// after those, because its request is probably on the way. The last resort is newcomer. ct.mu must be held.
func (ct *connTracker) chooseVictim(newcomer *conn, sameClient bool) *conn {
	silent := newcomer
	for c := range ct.silentConns {
		if (!sameClient || c.clientNet == newcomer.clientNet) && !c.hasUnreadInput() {
			silent = c
			break
		}
	}
	if newcomer.acceptedAt.Sub(silent.acceptedAt) >= firstRequestGracePeriod {
		return silent
	}
	for c := ct.idleList.next; c != &ct.idleList; c = c.next {
		if !sameClient || c.clientNet == newcomer.clientNet {
			return c
		}
	}
	return silent
}

// replace tracks replacement in place of old, when an event loop gives a socket back and the socket gets a
// new conn. It returns false if the server has closed the connection in the meantime.
func (ct *connTracker) replace(old, replacement *conn) (kept bool) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	replacement.state = old.state
	replacement.acceptedAt = old.acceptedAt
	replacement.idleSince = old.idleSince
	replacement.clientNet = old.clientNet
	replacement.evicted = old.evicted
	replacement.wakeMonitor = old.wakeMonitor
	replacement.bytesReadAtSilence = old.bytesReadAtSilence
	replacement.resetRequestFlags(replacement.state)
	if _, open := ct.openConns[old]; open {
		delete(ct.openConns, old)
		ct.openConns[replacement] = struct{}{}
	}
	if old.next != nil {
		replacement.linkBefore(old.next)
		old.unlink()
	}
	return !old.evicted && !old.closed.Load()
}

// addAndCheckAddressLimit counts a new connection towards its client address, and reports whether that address now
// exceeds its limit. ct.mu must be held.
func (ct *connTracker) addAndCheckAddressLimit(c *conn) (overLimit bool) {
	if ct.perAddressLimit == 0 {
		return false
	}
	peer, ok := c.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return false
	}
	address := peer.AddrPort().Addr().Unmap().WithZone("")
	if ct.isExempt != nil && ct.isExempt(address) {
		return false
	}
	bits := address.BitLen()
	if address.Is6() {
		bits = 64 // one IPv6 client usually controls a whole /64
	}
	c.clientNet, _ = address.Prefix(bits) // cannot fail for a valid address
	ct.openByClientNet[c.clientNet]++
	return ct.openByClientNet[c.clientNet] > ct.perAddressLimit
}

// remove stops tracking a connection that is closed or about to be. ct.mu must be held.
func (ct *connTracker) remove(c *conn) {
	if _, open := ct.openConns[c]; !open {
		return
	}
	delete(ct.openConns, c)
	if !c.clientNet.IsValid() {
		return
	}
	ct.openByClientNet[c.clientNet]--
	if ct.openByClientNet[c.clientNet] == 0 {
		delete(ct.openByClientNet, c.clientNet)
	}
}

// linkBefore inserts c before next. If next is a list's sentinel, c becomes the last element.
func (c *conn) linkBefore(next *conn) {
	c.prev = next.prev
	c.next = next
	c.prev.next, c.next.prev = c, c
}

// unlink removes c from the list it is in, if any.
func (c *conn) unlink() {
	if c.next != nil {
		c.prev.next, c.next.prev = c.next, c.prev
		c.prev = nil
		c.next = nil
	}
}

func (ct *connTracker) hasNoRequests() bool {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	return ct.activeCount == 0
}

// closeWithoutRequestOrInput closes the connections, new or idle, that have neither a request in progress nor
// unread input. It returns how many it left open because of unread input, which may be a request or merely an
// HTTP/2 acknowledgement.
func (ct *connTracker) closeWithoutRequestOrInput() (leftOpenCount int) {
	for _, c := range ct.filter(func(c *conn) bool { return c.state != http.StateActive }) {
		if c.hasUnreadInput() || !ct.closeUnlessActive(c) {
			leftOpenCount++
		}
	}
	return leftOpenCount
}

// closeAndCountIdleHTTP1 closes the idle HTTP/1 connections that have received nothing since they became idle. It
// returns the number of idle HTTP/1 connections that it found, closed or not.
func (ct *connTracker) closeAndCountIdleHTTP1() (idleCount int) {
	idle := ct.filter(func(c *conn) bool { return c.state == http.StateIdle && !c.isHTTP2.Load() })
	for _, c := range idle {
		if c.isIdleWithoutInput() {
			ct.closeUnlessActive(c)
		}
	}
	return len(idle)
}

// closeUnlessActive closes a connection that was found unused during shutdown, unless a request has begun since. A
// request that begins later finds c.closed set, and does not reach the handler.
func (ct *connTracker) closeUnlessActive(c *conn) (isClosed bool) {
	ct.mu.Lock()
	if c.state == http.StateActive {
		ct.mu.Unlock()
		return false
	}
	wasClosed := c.closed.Swap(true)
	ct.mu.Unlock()
	_ = c.finishClose(wasClosed) // the goroutine that reads the connection will report StateClosed
	return true
}

// expectsFirstRequest reports whether a recently accepted connection has yet to send its first request, or the server
// has yet to read a first request that has arrived.
func (ct *connTracker) expectsFirstRequest() bool {
	return len(ct.filter(func(c *conn) bool {
		return c.state == http.StateNew && (time.Since(c.acceptedAt) < firstRequestGracePeriod || c.hasUnreadInput())
	})) > 0
}

// filter returns a snapshot of the open connections that match.
func (ct *connTracker) filter(match func(*conn) bool) (matches []*conn) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	for c := range ct.openConns {
		if match(c) {
			matches = append(matches, c)
		}
	}
	return matches
}

// stats returns the number of open connections, and the number closed so far to stay within a limit.
func (ct *connTracker) stats() (open int, evicted uint64) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	return len(ct.openConns), ct.evictionCount
}
