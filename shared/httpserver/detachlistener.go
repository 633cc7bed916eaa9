package httpserver

import (
	"net"
	"net/http"
	"time"
)

// An AcceptingEventLoop is an EventLoop that also accepts the server's connections, so that a connection with a
// single request needs no goroutine. Only a server without TLS on Linux uses these methods.
type AcceptingEventLoop interface {
	EventLoop
	// Start prepares the event loop for ServeListener. If it returns false, the server accepts by itself.
	Start() bool
	// ServeListener accepts and serves connections. It returns the first error of l.Accept, or nil after Recall.
	// It may be called again after an error.
	ServeListener(l *DetachedListener) error
}

// DetachedListener is a server's listener that was removed from Go's network poller and given to an
// AcceptingEventLoop.
type DetachedListener struct {
	// FD is the non-blocking listening socket. It belongs to the server.
	FD int

	fastPath *fastPath
}

// noSocket stands in for the socket of a connection that has never been in Go's network poller. All its methods
// fail.
var noSocket = &net.TCPConn{}

// Accept accepts a connection without blocking, and applies the server's connection limits to it. It returns nil
// and no error if none is waiting. The event loop must not wait long for the first request, because the server's
// timeouts start only when the connection is given back.
func (l *DetachedListener) Accept() (*DetachedConn, error) {
	fd, peer, err := acceptSocket(l.FD)
	if peer == nil {
		return nil, err
	}
	p := l.fastPath
	c := &conn{TCPConn: noSocket, remoteAddr: peer, lingerer: &p.lingerer}
	detached := &DetachedConn{
		FD:         fd,
		Context:    p.server.httpServer.ConnContext(p.baseCtx, c),
		RemoteAddr: peer.AddrPort().String(),
		conn:       c,
		fastPath:   p,
	}
	c.onFastPath.Store(true)
	c.detachedConn.Store(detached)
	p.connGoroutines.Add(1)
	p.server.conns.setState(c, http.StateNew)
	return detached, nil
}

// acceptingEventLoop returns the event loop that accepts the server's connections, or nil.
func (o *Options) acceptingEventLoop() AcceptingEventLoop {
	if !canDetachListener || !o.Plain || o.TLS != nil {
		return nil
	}
	loop, _ := o.Parking.(AcceptingEventLoop)
	return loop
}

// listenConfig returns the configuration of the server's listener.
func (o *Options) listenConfig() *net.ListenConfig {
	config := &net.ListenConfig{}
	if o.acceptingEventLoop() != nil {
		config.Control = setInheritedOptions
	}
	config.SetMultipathTCP(false) // many kernels support neither our socket options nor keep-alive with it
	return config
}

// acceptFromListener accepts connections until the listener has been drained, on the event loop if possible.
func (p *fastPath) acceptFromListener() {
	if loop := p.server.options.acceptingEventLoop(); loop != nil && loop.Start() {
		if fd, err := DuplicateSocket(p.TCPListener); err == nil {
			defer closeSocket(fd)
			_ = p.TCPListener.Close() // otherwise Go's poller would wake a thread for each connection
			p.acceptOnEventLoop(loop, &DetachedListener{FD: fd, fastPath: p})
			return
		}
	}
	p.acceptLoop(p.server.listener)
}

// acceptOnEventLoop lets loop accept until it is recalled, and then drains the backlog as drainingListener does.
func (p *fastPath) acceptOnEventLoop(loop AcceptingEventLoop, l *DetachedListener) {
	for err := loop.ServeListener(l); err != nil; err = loop.ServeListener(l) {
		if isOutOfDescriptors(err) {
			p.awaitDescriptors(err)
			continue
		}
		p.server.httpServer.ErrorLog.Printf("http: Accept error: %v; retrying", err)
		time.Sleep(reclaimRetryDelay)
	}
	for deadline := time.Now().Add(backlogDrainTimeout); ; {
		time.Sleep(emptyBacklogTimeout)
		// The backlog is emptied last, because on a busy machine the sleep may last beyond the deadline.
		if l.returnBacklog() == 0 || time.Now().After(deadline) {
			return
		}
	}
}

// returnBacklog accepts the waiting connections, gives them to the server's goroutines, and returns their number.
func (l *DetachedListener) returnBacklog() (count int) {
	for ; count < maxBacklog; count++ {
		detached, _ := l.Accept() // after an error the backlog counts as empty
		if detached == nil {
			break
		}
		detached.Return(nil)
	}
	return count
}
