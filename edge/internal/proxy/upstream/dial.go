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

	"github.com/slimfaas/slimfaas/shared/serve"
)

const (
	// DialTimeout bounds one attempt at a connection.
	DialTimeout = 500 * time.Millisecond
	// DialAgainFor is how long a replica that did not take a connection in time, and did not refuse it either, is tried again
	// when there is no other: a packet may have been lost, or one of the two machines be too busy.
	DialAgainFor = 3 * time.Second
	// descriptorTimeout is how long a dial waits for a free file descriptor.
	descriptorTimeout = 5 * time.Second
)

// DialError is a connection that was not made: nothing was sent.
type DialError struct{ err error }

// NotConnected is the error of a carrier whose replica takes no request, for another reason than a failed dial.
func NotConnected(reason error) error { return &DialError{reason} }

func (e *DialError) Error() string { return "connecting: " + e.err.Error() }
func (e *DialError) Unwrap() error { return e.err }

// Timeout says that the replica did not answer within DialTimeout; false: it refused, or cannot be reached at all.
func (e *DialError) Timeout() bool {
	var timing net.Error
	return errors.As(e.err, &timing) && timing.Timeout()
}

// dial connects to a replica. A failure is a *DialError.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: DialTimeout, KeepAlive: 15 * time.Second, Control: onlyReplicas}
	var conn net.Conn
	err := serve.RetryWithFreeDescriptor(ctx, descriptorTimeout, func() (err error) {
		conn, err = dialer.DialContext(ctx, network, address)
		return err
	})
	if err != nil {
		return nil, &DialError{err}
	}
	return conn, nil
}

// secure makes the TLS handshake. A failure is a *DialError, and closes the connection.
func secure(ctx context.Context, raw net.Conn, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, DialAgainFor)
	defer cancel()
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, &DialError{err}
	}
	return secured{conn}, nil
}

// secured is a TLS connection whose Close never waits for the other side.
type secured struct{ *tls.Conn }

func (s secured) Close() error { return s.NetConn().Close() } //nolint:wrapcheck // the error is the connection's own

// onlyReplicas refuses, after resolution, addresses no replica has: link-local (cloud metadata among them), multicast,
// unspecified.
func onlyReplicas(_, address string, _ syscall.RawConn) error {
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("reading the address %q: %w", address, err)
	}
	a := ap.Addr().Unmap()
	if a.IsLinkLocalUnicast() || a.IsMulticast() || a.IsUnspecified() {
		return fmt.Errorf("address %s is not one a function may have", a)
	}
	return nil
}

// peeker looks at what has come on a connection without waiting and without taking anything. It is used once or twice a request and
// allocates nothing.
type peeker struct {
	raw  syscall.RawConn // nil: nothing is known of the connection
	look func(fd uintptr)
	one  [1]byte
	seen error
}

func (p *peeker) of(conn net.Conn) {
	if s, ok := conn.(secured); ok {
		conn = s.NetConn()
	}
	if sc, ok := conn.(syscall.Conn); ok {
		p.raw, _ = sc.SyscallConn() // of TCP: there is one
	}
	p.look = func(fd uintptr) {
		_, _, p.seen = syscall.Recvfrom(int(fd), p.one[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	}
}

// quiet says that nothing has come on an idle connection: neither its end nor bytes nobody asked for.
func (p *peeker) quiet() bool {
	if p.raw == nil {
		return true
	}
	if err := p.raw.Control(p.look); err != nil {
		return false // closed on our side
	}
	return p.seen == syscall.EAGAIN //nolint:errorlint // it is the errno itself
}
