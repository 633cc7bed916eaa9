package tcprelay

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/slimfaas/slimfaas/shared/util/rawsocket"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// tcpSocket is a *net.TCPConn, or a type that embeds one.
type tcpSocket interface {
	net.Conn
	syscall.Conn
	CloseWrite() error
	SetLinger(seconds int) error
}

// end is the relay's connection to one peer.
type end struct {
	stream net.Conn  // carries the relayed bytes
	socket tcpSocket // stream, or the connection below its TLS

	hasFinished atomic.Bool // the peer's half-close has been passed on
	hasFailed   atomic.Bool // the peer has reset the connection or is dead

	// The kernel reports a reset only once. If a write or a check gets the report, a read sees an ordinary EOF.
	writeMu   sync.Mutex   // held during a write or a check; guards the fields below
	isAborted bool         // the connection has failed before the peer finished sending
	frames    *frameFilter // nil unless the connection is a WebSocket
}

// newEnd requires a TCP connection, with or without TLS.
func newEnd(c net.Conn) *end {
	e := &end{stream: rawsocket.Wrap(c)}
	if secure, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = secure.NetConn()
	}
	e.socket = c.(tcpSocket)
	return e
}

// endWrite ends what relay.beginWrite began. It returns errWriteFailed if err is not nil.
func (e *end) endWrite(err error) error {
	defer e.writeMu.Unlock()
	if err == nil {
		return nil
	}
	e.recordFailure(err)
	return errWriteFailed
}

// recordFailure records an error of the socket. e.writeMu must be held.
func (e *end) recordFailure(err error) {
	e.hasFailed.Store(true)
	if !errors.Is(err, syscall.EPIPE) { // which follows a half-close, or an error that was already reported
		e.isAborted = true
	}
}

// wasAborted reports whether the EOF that a read has returned stands for a reset.
func (e *end) wasAborted() bool {
	if isConnected(e.socket) {
		return false
	}
	e.writeMu.Lock() // no write blocks on a connection that has ended
	defer e.writeMu.Unlock()
	return e.isAborted
}

// output is the state of the bytes on their way to a peer.
type output struct {
	isWriting    bool
	unackedBytes int
}

// inspect returns the state of the output, and records a failure that no read or write has reported yet.
func (e *end) inspect() output {
	if !e.writeMu.TryLock() {
		return output{isWriting: true, unackedBytes: e.unackedBytes()}
	}
	defer e.writeMu.Unlock()
	if err := takeFatalError(e.socket); err != nil {
		e.recordFailure(err)
	}
	return output{unackedBytes: e.unackedBytes()}
}

func (e *end) unackedBytes() (n int) {
	withDescriptor(e.socket, func(fd uintptr) { n = socket.UnackedBytes(fd) })
	return n
}

// closeWrite half-closes the connection. If it is broken, the other direction or a check notices.
func (e *end) closeWrite() {
	if secure, ok := e.stream.(interface{ NetConn() net.Conn }); ok {
		_ = secure.(interface{ CloseWrite() error }).CloseWrite() // only sends TLS's closing alert
	}
	_ = e.socket.CloseWrite()
}

// reset aborts the connection, without TLS's closing alert.
func (e *end) reset() {
	_ = e.socket.SetLinger(0) // fails only if the connection has ended
	_ = e.socket.Close()
}
