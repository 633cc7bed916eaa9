package raftnode

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/shared/socket"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// maxHandshakes limits the incoming connections that may be in the TLS handshake at once. Further ones are
// closed. A cluster needs only a few.
const maxHandshakes = 64

// streamLayer implements raft.StreamLayer over TCP, with mutual TLS if the node has certificates. Raft does
// no authentication of its own, so anyone who gets through this layer can write to the log.
type streamLayer struct {
	net.Listener
	advertise advertisedAddr
	// lifetime cancels dials when the node stops; the library's interface has no context.
	lifetime context.Context
	// tls is nil without encryption.
	tls     *tlsconf.Files
	members *addressBook

	serverTLS  *tls.Config
	handshakes atomic.Int32
}

var _ raft.StreamLayer = (*streamLayer)(nil)

// advertisedAddr is the host:port under which others reach this node. It is never resolved here.
type advertisedAddr string

func (advertisedAddr) Network() string  { return "tcp" }
func (a advertisedAddr) String() string { return string(a) }

func newStreamLayer(lifetime context.Context, config Config, members *addressBook) (*streamLayer, error) {
	listener, err := (&net.ListenConfig{}).Listen(lifetime, "tcp", config.ListenAddress)
	if err != nil {
		return nil, fmt.Errorf("listening for raft: %w", err)
	}
	self, _ := config.findMember(config.Name)
	s := &streamLayer{
		Listener: listener, advertise: advertisedAddr(self.RaftAddress), lifetime: lifetime, tls: config.TLS, members: members,
	}
	if s.tls != nil {
		s.serverTLS = s.tls.Server(s.memberNames)
	}
	return s, nil
}

// memberNames returns the names of all known members. A peer's certificate must carry one of them.
func (s *streamLayer) memberNames() []string {
	members := s.members.allKnown()
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Name
	}
	return names
}

// Addr is the address that others dial, not the one on which this node listens.
func (s *streamLayer) Addr() net.Addr { return s.advertise }

// Accept returns the next connection without waiting for its TLS handshake. The handshake runs on the first
// Read, so a slow peer delays no other.
func (s *streamLayer) Accept() (net.Conn, error) {
	for {
		conn, err := s.Listener.Accept()
		if err != nil {
			return nil, err
		}
		conn = socket.Quiet(conn)
		if s.tls == nil {
			return conn, nil
		}
		if s.handshakes.Add(1) > maxHandshakes {
			s.handshakes.Add(-1)
			_ = conn.Close()
			continue
		}
		return &incomingTLSConn{Conn: tls.Server(conn, s.serverTLS), layer: s}, nil
	}
}

// Dial resolves the host name each time, because restarted pods get new addresses. With TLS, the peer must
// prove that it is the member with that address.
func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.lifetime, timeout)
	defer cancel()
	host, _, _ := decodeAddress(address)
	raw, err := (&socket.Dialer{}).DialContext(ctx, "tcp", host)
	if err != nil {
		return nil, err // the library says which step failed
	}
	c := &outgoingConn{Conn: raw, stopAfterFunc: context.AfterFunc(s.lifetime, func() { _ = raw.Close() })}
	if s.tls == nil {
		return c, nil
	}
	secure := tls.Client(raw, s.tls.Client(func() []string { return s.expectedNames(address) }))
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("TLS with %s: %w", address, err)
	}
	c.Conn = secure
	return c, nil
}

// expectedNames returns the certificate names to accept from address: the name of the member with that
// address or, if there is none (as after a removal), any member's name.
func (s *streamLayer) expectedNames(address raft.ServerAddress) []string {
	host, _, _ := decodeAddress(address)
	for _, m := range s.members.allKnown() {
		if m.RaftAddress == host {
			return []string{m.Name}
		}
	}
	return s.memberNames()
}

// outgoingConn is a connection that is closed when the node stops. Raft waits for its RPCs at shutdown, and
// an unresponsive peer would otherwise block it.
type outgoingConn struct {
	net.Conn
	stopAfterFunc func() bool
}

func (c *outgoingConn) Close() error {
	c.stopAfterFunc()
	return c.Conn.Close()
}

// incomingTLSConn performs its handshake on the first Read, within ioTimeout. No data is passed on before
// that.
type incomingTLSConn struct {
	*tls.Conn
	layer        *streamLayer
	once         sync.Once
	handshakeErr error
}

func (a *incomingTLSConn) Read(p []byte) (int, error) {
	a.once.Do(func() {
		defer a.layer.handshakes.Add(-1)
		ctx, cancel := context.WithTimeout(a.layer.lifetime, ioTimeout)
		defer cancel()
		a.handshakeErr = a.HandshakeContext(ctx)
		if a.handshakeErr != nil {
			a.handshakeErr = fmt.Errorf("TLS with %s: %w", a.RemoteAddr(), a.handshakeErr)
		}
	})
	if a.handshakeErr != nil {
		return 0, a.handshakeErr
	}
	return a.Conn.Read(p)
}

// Close closes the connection, and releases its handshake slot if it was never read.
func (a *incomingTLSConn) Close() error {
	a.once.Do(func() {
		a.layer.handshakes.Add(-1)
		a.handshakeErr = net.ErrClosed
	})
	return a.Conn.Close()
}
