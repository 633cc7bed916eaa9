package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// conn is one end of a connection. Writes never block: HTTP/2 and TLS hold a mutex while they write, and a goroutine
// that waited for that mutex would stop virtual time.
type conn struct {
	addr net.Addr
	peer *conn

	*monitor      // shared with peer; guards the fields below
	input         bytes.Buffer
	inputErr      error // what Read returns after input, or nil while the peer may still write
	readDeadline  time.Time
	writeDeadline time.Time
	resetOnClose  bool
	closed        bool
}

func newConnPair(clientAddr, serverAddr net.Addr) (client, server *conn) {
	client = &conn{addr: clientAddr, monitor: &monitor{}}
	server = &conn{addr: serverAddr, monitor: client.monitor, peer: client}
	client.peer = server
	return client, server
}

func (c *conn) Read(p []byte) (int, error) {
	c.lock()
	defer c.unlock()
	for {
		switch {
		case c.closed:
			return 0, opError("read", c.peer.addr, net.ErrClosed)
		case hasPassed(c.readDeadline):
			return 0, opError("read", c.peer.addr, os.ErrDeadlineExceeded)
		case c.input.Len() > 0 || len(p) == 0:
			return c.input.Read(p)
		case c.inputErr != nil:
			return 0, c.inputErr
		}
		c.wait(c.readDeadline)
	}
}

func (c *conn) Write(p []byte) (int, error) {
	c.lock()
	defer c.unlockAndNotify()
	switch {
	case c.closed:
		return 0, opError("write", c.peer.addr, net.ErrClosed)
	case hasPassed(c.writeDeadline):
		return 0, opError("write", c.peer.addr, os.ErrDeadlineExceeded)
	case c.peer.inputErr != nil:
		return 0, opError("write", c.peer.addr, syscall.EPIPE)
	case c.peer.closed:
		// As with TCP, the first write to a closed peer succeeds, and the reset that it causes fails the next.
		c.peer.inputErr = io.EOF
		return len(p), nil
	}
	return c.peer.input.Write(p)
}

func (c *conn) Close() error {
	c.lock()
	defer c.unlockAndNotify()
	if c.closed {
		return opError("close", c.peer.addr, net.ErrClosed)
	}
	c.closed = true
	c.peer.inputErr = io.EOF
	if c.resetOnClose {
		c.inputErr = io.EOF // fails the peer's writes
		c.peer.inputErr = opError("read", c.addr, syscall.ECONNRESET)
	}
	return nil
}

// CloseWrite is that of net.TCPConn.
func (c *conn) CloseWrite() error {
	c.lock()
	defer c.unlockAndNotify()
	if c.peer.inputErr == nil {
		c.peer.inputErr = io.EOF
	}
	return nil
}

// SetLinger is that of net.TCPConn. With 0, Close resets the connection.
func (c *conn) SetLinger(seconds int) error {
	c.lock()
	defer c.unlock()
	c.resetOnClose = seconds == 0
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.addr }
func (c *conn) RemoteAddr() net.Addr { return c.peer.addr }

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetWriteDeadline(t)
	return c.SetReadDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.lock()
	defer c.unlockAndNotify()
	c.readDeadline = t
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.lock()
	defer c.unlock()
	c.writeDeadline = t
	return nil
}
