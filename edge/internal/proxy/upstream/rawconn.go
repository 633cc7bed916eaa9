package upstream

import (
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// Watcher polls sockets in place of Go's netpoller. The event loop implements it. Any goroutine may call its
// methods.
type Watcher interface {
	// Watch starts polling a socket.
	Watch(fd int) error
	// Unwatch stops polling a socket that stays open.
	Unwatch(fd int)
	// IsIdle reports whether a socket has neither unread data nor a pending EOF.
	IsIdle(fd int) bool
}

// RawConn is a connection to a replica in the form of a file descriptor, polled by a Watcher.
//
// Idle RawConns and Conns share one pool and are converted on demand. With separate pools, a server that
// handles one connection at a time would block on an idle connection of one form and never accept the other.
type RawConn struct {
	// FD is the non-blocking socket.
	FD int

	address   string
	watcher   Watcher
	wasReused bool // has carried an earlier request
}

// Close closes the socket.
func (c *RawConn) Close() { _ = syscall.Close(c.FD) }

// IsNew reports whether the connection was dialed for its current request, and so may still be connecting.
func (c *RawConn) IsNew() bool { return !c.wasReused }

// TakeRaw returns a connection to address that is registered with watcher. If none is idle and mayDial is set, it
// starts a dial without waiting for it. It returns nil if the request needs Open. Release the result with PutRaw,
// ResumeAsExchange or Close.
func (p *Pool) TakeRaw(address string, reuse ReusePolicy, mayDial bool, watcher Watcher, now time.Time) *RawConn {
	for {
		pooled, found, singleUse := p.takeIdle(address, reuse, watcher)
		switch {
		case !found && (singleUse || !mayDial || p.options.Guard.NeedsCheck(address)):
			return nil
		case !found:
			fd, err := startDial(address)
			if err != nil {
				return nil // Open reports the error
			}
			pooled.rawConn = &RawConn{FD: fd, address: address}
		case !p.isUsable(pooled, now):
			p.closeIdle(pooled)
			continue
		case pooled.watcher == watcher:
			return pooled.rawConn
		case pooled.conn == nil:
			pooled.watcher.Unwatch(pooled.rawConn.FD)
		default:
			// The pool dials only TCP, so the assertion holds.
			fd, err := httpserver.DuplicateSocket(pooled.conn.Conn.(syscall.Conn))
			p.closeIdle(pooled)
			if err != nil {
				return nil
			}
			pooled.rawConn = &RawConn{FD: fd, address: address, wasReused: true}
		}
		pooled.rawConn.watcher = watcher
		if watcher.Watch(pooled.rawConn.FD) != nil {
			pooled.rawConn.Close()
			return nil
		}
		return pooled.rawConn
	}
}

// PutRaw returns a connection to the pool after its response has been fully read. With isSpent, it serves no other
// request, because the replica has responded with 2xx and may have left the body unread.
func (p *Pool) PutRaw(rawConn *RawConn, isSpent bool, now time.Time) {
	rawConn.wasReused = true
	p.putIdle(rawConn.address, idleConn{rawConn: rawConn, watcher: rawConn.watcher, idleSince: now, isSpent: isSpent})
}

// ResumeAsExchange converts a RawConn with a request in flight into an Exchange, for blocking use. unsent is
// the part of the request still to be written, and received is the part of the response already read. The
// next step is ReadResponse, which also reports any failure of the conversion.
func (p *Pool) ResumeAsExchange(rawConn *RawConn, contentLength int64, unsent, received []byte) Exchange {
	c, err := p.toNetConn(rawConn)
	if err != nil {
		return newConn(&net.TCPConn{}, p, rawConn.address) // a closed connection, so that ReadResponse fails
	}
	c.noteRequest(contentLength)
	c.prefetched = received
	if len(unsent) > 0 {
		_ = c.SetWriteDeadline(time.Now().Add(DialTimeout)) // fails on a closed connection, as the write does
		if _, err := c.Write(unsent); err != nil || c.SetWriteDeadline(time.Time{}) != nil {
			_ = c.Close()
		}
	}
	return c
}

// toNetConn moves rawConn to Go's netpoller. On failure the connection is closed.
func (p *Pool) toNetConn(rawConn *RawConn) (*Conn, error) {
	rawConn.watcher.Unwatch(rawConn.FD)
	netConn, err := httpserver.AttachSocket(rawConn.FD)
	if err != nil {
		return nil, fmt.Errorf("taking over a connection to %s: %w", rawConn.address, err)
	}
	c := newConn(netConn, p, rawConn.address)
	c.wasReused = rawConn.wasReused
	return c, nil
}
