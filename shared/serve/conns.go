package serve

import (
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// firstRequest is how soon a connection brings its first request, if it was opened for one.
const firstRequest = 500 * time.Millisecond

// conns are a server's connections as http.Server tells of them. An upgraded connection is its handler's, and not among them.
type conns struct {
	limit int                   // 0: any number
	part  int                   // of them that one address may have; 0: all
	free  func(netip.Addr) bool // addresses that may have all; nil: none
	guard notify.Signal         // a watch has begun: see standGuard

	mu   sync.Mutex // guards all below, and what says so in conn
	open map[*conn]struct{}
	busy int
	away uint64
	// idle is the ring of the idle connections: next is the one that has been idle for longest.
	idle conn
	// from counts the open connections of each address that may have a part only.
	from map[netip.Prefix]int
	// active is the ring of those with a request.
	active conn
}

func newConns(limit, part int, free func(netip.Addr) bool) *conns {
	s := &conns{
		limit: limit, part: part, free: free, guard: notify.New(),
		open: map[*conn]struct{}{}, from: map[netip.Prefix]int{},
	}
	s.idle.prev, s.idle.next = &s.idle, &s.idle
	s.active.prev, s.active.next = &s.active, &s.active
	return s
}

// note is http.Server's ConnState. A connection is busy while it has a request under way, its headers included; an HTTP/2
// connection is idle while it has no stream.
func (s *conns) note(c net.Conn, state http.ConnState) {
	ours := under(c)
	if ours == nil {
		return // none that lastCall accepted: there is no such
	}
	ours.note(state)
	if victim := s.change(ours, state); victim != nil {
		_ = victim.Close() // the server, which reads from it, tells of the end
	}
}

// change takes the state over, and returns the connection that must go where there is one more than may be, of all or of one address: the
// one of them that has been idle for longest, or, where all are in use, the new one.
func (s *conns) change(c *conn, state http.ConnState) (victim *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.state == http.StateActive {
		s.busy--
	}
	c.leave()
	c.state = state
	switch state {
	case http.StateNew:
		c.came = time.Now()
		if _, known := s.open[c]; known || c.parting {
			return nil // it went over to net/http
		}
		s.open[c], c.guard = struct{}{}, s.guard
		crowded := s.crowds(c)
		if !crowded && (s.limit == 0 || len(s.open) <= s.limit) {
			return nil
		}
		victim = c
		for oldest := s.idle.next; oldest != &s.idle; oldest = oldest.next {
			if !crowded || oldest.network == c.network {
				victim = oldest
				victim.leave()
				break
			}
		}
		victim.parting = true
		s.remove(victim)
		s.away++
		return victim
	case http.StateActive:
		s.busy++
		c.join(&s.active)
	case http.StateIdle:
		c.since = time.Now()
		if !c.parting {
			c.join(&s.idle)
		}
	case http.StateClosed, http.StateHijacked:
		s.remove(c)
	}
	return nil
}

// replace lets a connection that was parked go on as next. kept is false if the server has ended the connection.
func (s *conns) replace(parked, next *conn) (kept bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next.state, next.came, next.since = parked.state, parked.came, parked.since
	next.network, next.parting, next.guard = parked.network, parked.parting, parked.guard
	next.note(next.state)
	if _, open := s.open[parked]; open {
		delete(s.open, parked)
		s.open[next] = struct{}{}
	}
	if parked.next != nil {
		next.join(parked.next)
		parked.leave()
	}
	return !parked.parting && !parked.closed.Load()
}

// crowds counts a new connection as one of its address. It says whether the address now has more connections than its part. Holds mu.
func (s *conns) crowds(c *conn) (crowded bool) {
	if s.part == 0 {
		return false
	}
	peer, ok := c.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return false
	}
	address := peer.AddrPort().Addr().Unmap().WithZone("")
	if s.free != nil && s.free(address) {
		return false
	}
	bits := address.BitLen()
	if address.Is6() {
		bits = 64 // who has one address mostly has all of these
	}
	c.network, _ = address.Prefix(bits) // of a peer: cannot fail
	s.from[c.network]++
	return s.from[c.network] > s.part
}

// remove a connection that is not open any more, or will not be in a moment. Holds mu.
func (s *conns) remove(c *conn) {
	if _, open := s.open[c]; !open {
		return
	}
	delete(s.open, c)
	if !c.network.IsValid() {
		return
	}
	s.from[c.network]--
	if s.from[c.network] == 0 {
		delete(s.from, c.network)
	}
}

// join a ring, as its last.
func (c *conn) join(ring *conn) {
	c.prev, c.next = ring.prev, ring
	c.prev.next, c.next.prev = c, c
}

// leave the ring it is in, if it is in one.
func (c *conn) leave() {
	if c.next != nil {
		c.prev.next, c.next.prev = c.next, c.prev
		c.prev, c.next = nil, nil
	}
}

func (s *conns) quiet() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.busy == 0
}

// closeUnused closes the connections that have no request under way, nor something that waits to be read, and says how many have the
// latter: a request, or no more than an acknowledgement.
func (s *conns) closeUnused() (left int) {
	for _, c := range s.those(func(c *conn) bool { return c.state != http.StateActive }) {
		if c.waiting() {
			left++
			continue
		}
		_ = c.Close() // the server, which reads from it, tells of the end
	}
	return left
}

// closeUntouched closes the HTTP/1 connections that are idle and on which nothing has come, and says how many idle ones it found.
func (s *conns) closeUntouched() (found int) {
	idle := s.those(func(c *conn) bool { return c.state == http.StateIdle && !c.http2.Load() })
	for _, c := range idle {
		if c.untouched() {
			_ = c.Close() // the server, which reads from it, tells of the end
		}
	}
	return len(idle)
}

// expecting: a connection has just come whose first request is still on its way.
func (s *conns) expecting() bool {
	return len(s.those(func(c *conn) bool { return c.state == http.StateNew && time.Since(c.came) < firstRequest })) > 0
}

// those open connections of which is says so, at this moment.
func (s *conns) those(is func(*conn) bool) (all []*conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		if is(c) {
			all = append(all, c)
		}
	}
	return all
}

// count of open connections, and of those that were closed to keep the limit.
func (s *conns) count() (open int, turnedAway uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open), s.away
}
