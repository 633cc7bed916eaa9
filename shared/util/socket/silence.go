package socket

import (
	"context"
	"net"
	"syscall"
	"time"
)

// SilenceTimeout is how long the host of one of our programs, or of the API server, may acknowledge nothing. Its
// connections are aborted within another second.
//
// The peer's kernel sends the acknowledgments, so a process that is slow or paused never counts as silent.
// TCP_USER_TIMEOUT is not used, because it also ends a live peer whose window stays full.
const SilenceTimeout = 3 * time.Second

const (
	// CheckInterval is the time between two calls of AbortIfSilent for a connection, and between its keep-alive probes.
	CheckInterval = time.Second
	// maxProbes is the number of unacknowledged probes that end a connection.
	maxProbes = int(SilenceTimeout / CheckInterval)
)

// WatchPeer aborts a TCP or TLS connection once its peer's host is silent. The watch ends when conn is closed.
// Outside Linux, it notices silence only while there is nothing to send.
func WatchPeer(conn net.Conn) {
	if secure, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = secure.NetConn()
	}
	tcp, ok := conn.(interface {
		syscall.Conn
		SetKeepAliveConfig(net.KeepAliveConfig) error
	})
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
		Enable:   true,
		Idle:     CheckInterval,
		Interval: CheckInterval,
		Count:    maxProbes,
	})
	var check func()
	check = func() {
		if raw.Control(func(fd uintptr) { AbortIfSilent(int(fd)) }) == nil {
			time.AfterFunc(CheckInterval, check)
		}
	}
	time.AfterFunc(CheckInterval, check)
}

// DialPeer is DialContext followed by WatchPeer.
func (d *Dialer) DialPeer(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.DialContext(ctx, network, address)
	if err == nil {
		WatchPeer(conn)
	}
	return conn, err
}
