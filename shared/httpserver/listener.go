package httpserver

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"
)

const (
	// emptyBacklogTimeout is how long a draining listener with an empty backlog waits for another connection.
	emptyBacklogTimeout = 2 * time.Millisecond
	// backlogDrainTimeout bounds that waiting if new connections keep arriving.
	backlogDrainTimeout = 100 * time.Millisecond
	// maxBacklog is the default size of the backlog on Linux. It bounds the draining after backlogDrainTimeout.
	maxBacklog = 4096
)

// errListenerClosed is returned by Accept after the backlog has been drained.
var errListenerClosed = errors.New("listener closed after draining its backlog")

// drainingListener accepts the connections in its backlog before it closes. Closing a listener resets every
// connection that the kernel has established but the program has not accepted, which a client behind a load
// balancer sees as a request without a response.
type drainingListener struct {
	*net.TCPListener
	tag           any // see Options.Tag
	draining      atomic.Bool
	drainDeadline time.Time // written before draining is set
	lateAccepts   int       // attempts to accept after drainDeadline

	lingerer lingerer // closes connections on which bytes may still be travelling
}

// startDrain makes Accept return the connections in the backlog, and then close the listener.
func (l *drainingListener) startDrain() {
	l.drainDeadline = time.Now().Add(backlogDrainTimeout)
	l.draining.Store(true)
	_ = l.SetDeadline(time.Now()) // interrupts a blocked Accept; if this fails, so does Accept
}

// Accept implements net.Listener.
func (l *drainingListener) Accept() (net.Conn, error) {
	c, err := l.acceptOrDrain()
	if err != nil {
		return nil, err
	}
	return &conn{TCPConn: c, remoteAddr: c.RemoteAddr(), lingerer: &l.lingerer, tag: l.tag}, nil
}

// acceptWithRetry accepts a connection. While the process is out of file descriptors, it waits and tries
// again. Once the listener is draining, it returns the error instead.
func (l *drainingListener) acceptWithRetry() (*net.TCPConn, error) {
	for {
		c, err := l.AcceptTCP()
		if !isOutOfDescriptors(err) || l.draining.Load() {
			return c, err
		}
		l.awaitDescriptors(err)
	}
}

// awaitDescriptors closes idle connections, and sleeps until no request in progress is waiting for a descriptor.
func (l *drainingListener) awaitDescriptors(cause error) {
	reclaimDescriptors(cause)
	time.Sleep(reclaimRetryDelay)
	for descriptorWaiterCount.Load() > 0 && !l.draining.Load() {
		time.Sleep(reclaimRetryDelay)
	}
}

// acceptOrDrain accepts a connection. After startDrain, it returns only connections from the backlog; once
// that is empty, it closes the listener and returns errListenerClosed.
func (l *drainingListener) acceptOrDrain() (*net.TCPConn, error) {
	c, err := l.acceptWithRetry()
	if err == nil || !l.draining.Load() {
		return c, err
	}
	for mayWait := time.Now().Before(l.drainDeadline); mayWait || l.hasBacklog(); mayWait = false {
		now := time.Now()
		if now.After(l.drainDeadline) {
			l.lateAccepts++
		}
		if l.lateAccepts > maxBacklog || l.SetDeadline(now.Add(emptyBacklogTimeout)) != nil {
			break
		}
		c, err = l.AcceptTCP()
		if err == nil {
			_ = l.SetDeadline(now) // makes the next Accept take this path too
			return c, nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
	}
	_ = l.Close()
	return nil, errListenerClosed
}

// hasBacklog asks the kernel whether a connection waits to be accepted. A timeout of Accept does not tell: in a
// stalled process, the deadline can pass before Accept has looked.
func (l *drainingListener) hasBacklog() (isWaiting bool) {
	withSocket(l.TCPListener, func(fd uintptr) { isWaiting = isReadable(fd) })
	return isWaiting
}
