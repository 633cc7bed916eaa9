package eventloop

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver"
)

const (
	// maxAcceptsPerTurn is how many connections a loop accepts before it attends to the others again.
	maxAcceptsPerTurn = 32
	// firstRequestTimeout is how long the loop waits for a new connection's first request. After that the HTTP
	// server waits, and applies its own timeouts.
	firstRequestTimeout = 100 * time.Millisecond
)

// listener is the HTTP server's listener while a loop accepts from it.
type listener struct {
	*httpserver.DetachedListener
	result chan error // receives the result of ServeListener
}

var _ httpserver.AcceptingEventLoop = (*Loops)(nil)

// Start implements httpserver.AcceptingEventLoop.
func (lo *Loops) Start() bool {
	lo.mu.Lock()
	defer lo.mu.Unlock()
	return lo.pickLoop(time.Now()) != nil
}

// ServeListener implements httpserver.AcceptingEventLoop. The first loop accepts all connections.
func (lo *Loops) ServeListener(detached *httpserver.DetachedListener) error {
	result := make(chan error, 1)
	lo.mu.Lock()
	if lo.isClosed {
		result <- nil
	} else {
		lo.loops[0].incomingListener = &listener{detached, result}
		lo.loops[0].poller.wake()
	}
	lo.mu.Unlock()
	return <-result
}

func (l *loop) startAccepting(newListener *listener) {
	l.listener = newListener
	if err := l.poller.Watch(newListener.FD); err != nil {
		l.stopAccepting(err)
	}
}

// stopAccepting makes ServeListener return err, if this loop has the listener.
func (l *loop) stopAccepting(err error) {
	if l.listener != nil {
		l.poller.Unwatch(l.listener.FD)
		l.listener.result <- err
		l.listener = nil
	}
}

// acceptConns accepts the waiting connections. While the loop is busy, it gives every other one to another loop.
func (l *loop) acceptConns() {
	shouldShare := l.startedLoopCount.Load() > 1 && l.usage.busyFraction(l.now) > l.BusyThreshold
	for range maxAcceptsPerTurn {
		detached, err := l.listener.Accept()
		if err != nil {
			l.stopAccepting(err)
		}
		if detached == nil {
			return
		}
		c := newCallerConn(detached)
		c.isNew = true
		c.hasNoOutput = true
		l.acceptedCount++
		if shouldShare && l.acceptedCount%2 == 0 {
			l.assignConn(c, nil)
		} else {
			l.register(c)
		}
	}
	l.poller.rearm(l.listener.FD)
}

// register adds a connection to the loop. The first request of a new connection has often arrived already, and
// is read before the socket is added to the poller, which saves that step if the request is handed off.
func (l *loop) register(c *callerConn) {
	defer l.recoverPanic(c)
	l.mapFD(c.FD, c)
	switch {
	case c.isNew:
		c.isNew = false
		l.setDeadline(c, l.now.Add(firstRequestTimeout))
		l.readRequest(c)
	case c.readAhead != nil:
		l.takeOverUpload(c)
	}
	if l.connsByFD[c.FD] != c {
		return // closed or handed off
	}
	c.isWatched = l.poller.Watch(c.FD) == nil // the poller immediately reports data that is already there
	if !c.isWatched {
		l.handOff(c)
	}
}
