package busclient

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/hostdial"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// A ping's response is awaited for 2.5 s. The wait has steps, so that a pause of this process uses up only one.
const (
	pongChecks        = 5
	pongCheckInterval = 500 * time.Millisecond
)

// A missing connection is logged once it has lasted longer than a restart of a server, and then at an interval.
const (
	connectLogDelay    = 2 * time.Second
	connectLogInterval = 30 * time.Second
)

// watchedDialer makes the library's connections, and keeps the latest one for watchServer.
type watchedDialer struct {
	hosts  hostdial.Dialer
	latest atomic.Pointer[watchedConn] // nil until a dial has succeeded
}

// Dial implements nats.CustomDialer.
func (d *watchedDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := d.hosts.DialContext(context.Background(), network, address)
	if err != nil {
		return nil, err
	}
	watched := &watchedConn{Conn: conn}
	d.latest.Store(watched)
	return watched, nil
}

// watchedConn records that a read has returned.
type watchedConn struct {
	net.Conn
	hasRead atomic.Bool
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.hasRead.Store(true)
	return n, err
}

// watchServer closes the connection at most 4.5 s after its last input, so that the library moves to another server.
// Unlike socket.WatchPeer, it also leaves a server that hangs on a live host.
//
// The library's own pings cannot do this. They wait for a lock that a blocked write holds, and at this rate they would
// cost an idle stack CPU time, because they are sent even while messages arrive.
//
// While there is no connection, it logs why.
func (b *Bus) watchServer() {
	ticker := notify.NewTicker(socket.CheckInterval)
	defer ticker.Stop()
	logAt := time.Now().Add(connectLogDelay)
	for {
		select {
		case <-b.closed:
			return
		case <-ticker.C:
		}
		if !b.Connected() {
			if err := b.connectErr.Load(); err != nil && !time.Now().Before(logAt) {
				b.log.Warn("cannot connect to the bus; check its URLs, the key and the certificates", "err", *err)
				logAt = time.Now().Add(connectLogInterval)
			}
			continue
		}
		logAt = time.Now().Add(connectLogDelay)
		conn := b.dialer.latest.Load() // not nil, because the dial precedes Connected
		if !conn.hasRead.Swap(false) && b.ignoresPing(conn) {
			b.log.Warn("bus server is silent: reconnecting", "server", conn.RemoteAddr().String())
			_ = conn.Close()
		}
	}
}

// recordConnectError remembers why an attempt to connect has failed. err may be nil.
func (b *Bus) recordConnectError(err error) {
	if err != nil {
		b.connectErr.Store(&err)
	}
}

// SwitchServer closes the connection, so that the client connects to the next server. It does nothing, and returns
// false, if the client is not connected or knows only one server.
func (b *Bus) SwitchServer() bool {
	conn := b.dialer.latest.Load()
	hasOthers := b.urlCount > 1 || b.dialer.hosts.HasSeveralAddresses()
	if conn == nil || !hasOthers || !b.Connected() {
		return false
	}
	_ = conn.Close()
	return true
}

// ignoresPing pings the server, and reports whether no input follows in time.
func (b *Bus) ignoresPing(conn *watchedConn) bool {
	pong := make(chan struct{})
	go func() {
		if b.conn.FlushTimeout(flushTimeout) == nil { // may wait for a blocked write
			close(pong)
		}
	}()
	for range pongChecks {
		select {
		case <-pong: // spares an idle program the timer's wakeup
			return false
		case <-b.closed:
			return false
		case <-time.After(pongCheckInterval):
		}
		if conn.hasRead.Load() {
			return false
		}
	}
	return true
}
