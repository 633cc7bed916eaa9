package upstream

import (
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/serve"
)

// Watcher hears what comes on sockets in place of Go's poller: an event loop. Any goroutine may call its methods.
type Watcher interface {
	// Watch begins to hear of a socket.
	Watch(fd int) error
	// Forget ends that, for a socket that stays open.
	Forget(fd int)
	// Quiet says that nothing has come on a socket: neither bytes nor the end.
	Quiet(fd int) bool
}

// Bare is a connection to a replica that a Watcher reads and writes.
//
// Idle connections of both forms wait in the same pool, and change their form for whoever needs a connection. A server
// that serves one connection at a time would else wait on the idle connection of one form, and not take the other.
type Bare struct {
	// FD is the socket, which does not block.
	FD int

	address string
	by      Watcher
}

// Close ends the connection.
func (b *Bare) Close() { _ = syscall.Close(b.FD) }

// TakeBare takes an idle connection to a replica, which the watcher then hears of. End with PutBare, Resume or Close.
// Nil: the request needs a new connection.
func (p *Pool) TakeBare(address string, want Connection, by Watcher, now time.Time) *Bare {
	for {
		u, found, _ := p.take(address, want, by)
		switch {
		case !found:
			return nil
		case !p.usable(u, now):
			u.close()
			continue
		case u.by == by:
			return u.bare
		case u.conn == nil:
			u.by.Forget(u.bare.FD)
		default:
			fd, err := serve.Duplicate(u.conn.Conn.(syscall.Conn)) // the pool dials TCP
			u.close()
			if err != nil {
				return nil
			}
			u.bare = &Bare{FD: fd, address: address}
		}
		u.bare.by = by
		if by.Watch(u.bare.FD) != nil {
			u.bare.Close()
			return nil
		}
		return u.bare
	}
}

// PutBare takes a connection back whose answer has been read to its end.
func (p *Pool) PutBare(b *Bare, now time.Time) {
	p.put(b.address, unused{bare: b, by: b.by, since: now})
}

// Resume goes on with a request on a bare connection. unsent is the part of the request that the socket did not take,
// and early is what has come of the answer. Answer is the next step of the exchange, and tells of any failure.
func (p *Pool) Resume(b *Bare, unsent, early []byte) Exchange {
	c, err := p.attach(b)
	if err != nil {
		return newConn(&net.TCPConn{}, p, b.address) // each read fails
	}
	c.early = early
	if len(unsent) > 0 {
		_ = c.SetWriteDeadline(time.Now().Add(DialTimeout)) // fails on a closed connection, as the write does
		if _, err := c.Write(unsent); err != nil || c.SetWriteDeadline(time.Time{}) != nil {
			_ = c.Close()
		}
	}
	return c
}

// attach gives a bare connection to Go's poller, or closes the connection.
func (p *Pool) attach(b *Bare) (*Conn, error) {
	b.by.Forget(b.FD)
	raw, err := serve.Attach(b.FD)
	if err != nil {
		return nil, fmt.Errorf("taking over a connection to %s: %w", b.address, err)
	}
	c := newConn(raw, p, b.address)
	c.used = true
	return c, nil
}
