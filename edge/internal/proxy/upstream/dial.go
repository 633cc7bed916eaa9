package upstream

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/replica/staleaddr"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/rawsocket"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

const (
	// DialTimeout limits a single dial.
	DialTimeout = 500 * time.Millisecond
	// RedialTimeout is the total time for which dials that time out are repeated, if there is no other
	// replica to use. A packet may have been lost, or either machine may be overloaded.
	RedialTimeout = 3 * time.Second
	// freeDescriptorTimeout is how long a dial waits for a free file descriptor.
	freeDescriptorTimeout = 5 * time.Second
)

// DialError reports that no connection was made, so nothing was sent.
type DialError struct{ err error }

// NewDialError returns a *DialError, for other transports to report that a replica cannot take a request.
func NewDialError(reason error) error { return &DialError{reason} }

func (e *DialError) Error() string { return "connecting: " + e.err.Error() }
func (e *DialError) Unwrap() error { return e.err }

// Timeout reports whether the dial timed out, as opposed to being refused or finding no route.
func (e *DialError) Timeout() bool {
	var netErr net.Error
	return errors.As(e.err, &netErr) && netErr.Timeout()
}

// dial opens an HTTP/1 connection. A failure is a *DialError.
func (p *Pool) dial(ctx context.Context, address string) (net.Conn, error) {
	if p.options.Dial == nil {
		return dial(ctx, p.options.Guard, "tcp", address)
	}
	conn, err := p.options.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, &DialError{err}
	}
	return conn, nil
}

// dial connects to a replica. A failure is a *DialError.
func dial(ctx context.Context, guard *staleaddr.Guard, network, address string) (net.Conn, error) {
	dialer := socket.Dialer{Timeout: DialTimeout, KeepAlive: 15 * time.Second, Control: checkDialAddress}
	var conn net.Conn
	err := httpserver.RetryWithFreeDescriptor(ctx, freeDescriptorTimeout, func() (err error) {
		conn, err = guard.Wrap(dialer.DialContext)(ctx, network, address)
		return err
	})
	if err != nil {
		return nil, &DialError{err}
	}
	return conn, nil
}

// handshakeTLS makes the TLS handshake. A failure is a *DialError, and closes the connection.
func handshakeTLS(ctx context.Context, tcpConn net.Conn, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, RedialTimeout)
	defer cancel()
	conn := tls.Client(rawsocket.Wrap(tcpConn), config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = tcpConn.Close()
		return nil, &DialError{err}
	}
	return tlsConn{conn}, nil
}

// tlsConn is a TLS connection whose Close never waits for the other side.
type tlsConn struct{ *tls.Conn }

func (c tlsConn) Close() error { return c.NetConn().Close() }

// checkDialAddress rejects resolved addresses that no replica can have: link-local (which includes cloud
// metadata services), multicast and unspecified.
func checkDialAddress(_, address string, _ syscall.RawConn) error {
	addrPort, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("reading the address %q: %w", address, err)
	}
	addr := addrPort.Addr().Unmap()
	if addr.IsLinkLocalUnicast() || addr.IsMulticast() || addr.IsUnspecified() {
		return fmt.Errorf("address %s is not allowed for a function", addr)
	}
	return nil
}

// idleChecker checks a connection for pending input without blocking or consuming it. It runs once or twice per
// request and does not allocate.
type idleChecker struct {
	rawConn syscall.RawConn // nil if the connection has no descriptor
	peekFD  func(fd uintptr)
	wasIdle bool // the result of peekFD
}

func (p *idleChecker) init(conn net.Conn) {
	if secureConn, ok := conn.(tlsConn); ok {
		conn = secureConn.NetConn()
	}
	if sc, ok := conn.(syscall.Conn); ok {
		p.rawConn, _ = sc.SyscallConn() // cannot fail for TCP
	}
	p.peekFD = func(fd uintptr) { p.wasIdle = wouldReadBlock(fd) }
}

// isIdle reports whether the connection has neither unexpected data nor a pending EOF.
func (p *idleChecker) isIdle() bool {
	if p.rawConn == nil {
		return true
	}
	if err := p.rawConn.Control(p.peekFD); err != nil {
		return false // closed on our side
	}
	return p.wasIdle
}
