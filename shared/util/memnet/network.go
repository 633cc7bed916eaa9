// Package memnet is an in-memory TCP network for tests in virtual time, which stands still while a goroutine waits
// for a real socket. testkit.Simulate installs it, and the product reaches it through package socket.
package memnet

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The range of ports that a Network chooses itself.
const firstEphemeralPort, ephemeralPortCount = 32768, 28000

var (
	loopback  = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	installed atomic.Pointer[Network]
)

// Install makes n the network of the process.
func Install(n *Network) { installed.Store(n) }

// Installed returns the network of the process, or nil if it uses real sockets.
func Installed() *Network { return installed.Load() }

// Network connects dialers to listeners, without latency or loss. The zero value has no listeners.
type Network struct {
	listeners   sync.Map // netip.AddrPort to *listener
	portCounter atomic.Uint32
}

// Listen opens a listener. With port 0, it chooses the port.
func (n *Network) Listen(address string) (net.Listener, error) {
	addr, err := resolve(address)
	if err != nil {
		return nil, opError("listen", nil, err)
	}
	if addr.Port() == 0 {
		addr = netip.AddrPortFrom(addr.Addr(), n.nextPort())
	}
	l := &listener{network: n, addr: addr}
	if _, inUse := n.listeners.LoadOrStore(addr, l); inUse {
		return nil, opError("listen", l.Addr(), syscall.EADDRINUSE)
	}
	return l, nil
}

// DialContext connects to a listener. As with TCP, it does not wait for Accept.
func (n *Network) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return n.DialFrom(ctx, nil, address)
}

// DialFrom is DialContext from the IP address of local, which may be any, or from loopback if local is nil.
func (n *Network) DialFrom(ctx context.Context, local net.Addr, address string) (net.Conn, error) {
	source := loopback
	if local, ok := local.(*net.TCPAddr); ok {
		source = local.AddrPort().Addr().Unmap()
	}
	addr, err := resolve(address)
	if err != nil {
		return nil, opError("dial", nil, err)
	}
	remote := net.TCPAddrFromAddrPort(addr)
	if err := ctx.Err(); err != nil {
		return nil, opError("dial", remote, err)
	}
	client, server := newConnPair(net.TCPAddrFromAddrPort(netip.AddrPortFrom(source, n.nextPort())), remote)
	if l, ok := n.listeners.Load(addr); !ok || !l.(*listener).enqueue(server) {
		return nil, opError("dial", remote, os.NewSyscallError("connect", syscall.ECONNREFUSED))
	}
	return client, nil
}

func (n *Network) nextPort() uint16 {
	return uint16(firstEphemeralPort + n.portCounter.Add(1)%ephemeralPortCount)
}

// resolve parses host:port. The only known name is localhost, and a wildcard address also means 127.0.0.1.
func resolve(address string) (netip.AddrPort, error) {
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("invalid port: %w", err)
	}
	ip, err := netip.ParseAddr(host)
	if host == "" || host == "localhost" || ip.IsUnspecified() {
		ip = loopback
	} else if err != nil {
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return netip.AddrPortFrom(ip, uint16(port)), nil
}

func opError(op string, addr net.Addr, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: addr, Err: err}
}

type listener struct {
	network *Network
	addr    netip.AddrPort

	monitor  // guards the fields below
	backlog  []*conn
	deadline time.Time
	closed   bool
}

// enqueue adds a connection to the backlog, unless the listener is closed.
func (l *listener) enqueue(c *conn) bool {
	l.lock()
	defer l.unlockAndNotify()
	if !l.closed {
		l.backlog = append(l.backlog, c)
	}
	return !l.closed
}

func (l *listener) Accept() (net.Conn, error) {
	l.lock()
	defer l.unlock()
	for {
		switch {
		case l.closed:
			return nil, opError("accept", l.Addr(), net.ErrClosed)
		case hasPassed(l.deadline):
			return nil, opError("accept", l.Addr(), os.ErrDeadlineExceeded)
		case len(l.backlog) > 0:
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		l.wait(l.deadline)
	}
}

// Close frees the address and resets the connections in the backlog.
func (l *listener) Close() error {
	l.lock()
	defer l.unlockAndNotify()
	if l.closed {
		return opError("close", l.Addr(), net.ErrClosed)
	}
	l.closed = true
	l.network.listeners.Delete(l.addr)
	for _, c := range l.backlog {
		_ = c.SetLinger(0)
		_ = c.Close()
	}
	return nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// SetDeadline is that of net.TCPListener.
func (l *listener) SetDeadline(t time.Time) error {
	l.lock()
	defer l.unlockAndNotify()
	l.deadline = t
	return nil
}
