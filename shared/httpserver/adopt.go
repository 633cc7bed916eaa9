package httpserver

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
)

// AcceptUntilDone passes each connection of l to handle, on the calling goroutine. When ctx is done, it accepts the
// connections in the backlog, closes l and returns nil. Like a Server, it waits while file descriptors are exhausted.
func AcceptUntilDone(ctx context.Context, l *net.TCPListener, handle func(*net.TCPConn)) error {
	defer func() { _ = l.Close() }()
	listener := &drainingListener{TCPListener: l}
	defer context.AfterFunc(ctx, listener.startDrain)()
	for {
		c, err := listener.acceptOrDrain()
		if errors.Is(err, errListenerClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		handle(c)
	}
}

// Adopt serves a connection that another listener has accepted. It shares the server's limits and event loop, but
// never uses TLS. Handlers read tag with ConnTag. Adopt requires Options.AdoptsConns. It blocks until the server is
// running, and closes c if the server is shutting down.
func (s *Server) Adopt(c *net.TCPConn, tag any) {
	s.adopt(&conn{TCPConn: c, tag: tag, skipsTLS: true})
}

// AdoptAsOwn is like Adopt, but uses TLS if the server's own listener does.
func (s *Server) AdoptAsOwn(c *net.TCPConn, tag any) {
	s.adopt(&conn{TCPConn: c, tag: tag})
}

func (s *Server) adopt(c *conn) {
	c.remoteAddr = c.TCPConn.RemoteAddr()
	c.lingerer = &s.listener.lingerer
	select {
	case s.adopted.conns <- c:
	case <-s.adopted.closed:
		_ = c.TCPConn.Close()
	}
}

// ConnTag returns the tag with which the connection of r was adopted, or else Options.Tag.
func ConnTag(r *http.Request) any {
	if c := requestConn(r); c != nil {
		return c.tag
	}
	return nil
}

// adoptionListener is the net.Listener from which a Server accepts the connections passed to Adopt.
type adoptionListener struct {
	conns     chan *conn
	closed    chan struct{}
	closeOnce sync.Once
}

func newAdoptionListener() *adoptionListener {
	return &adoptionListener{conns: make(chan *conn), closed: make(chan struct{})}
}

// Accept implements net.Listener.
func (l *adoptionListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, errListenerClosed
	}
}

// Close implements net.Listener.
func (l *adoptionListener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener. Adopted connections have no common address.
func (l *adoptionListener) Addr() net.Addr { return &net.TCPAddr{} }
