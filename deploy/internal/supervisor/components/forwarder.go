package components

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
)

// portForwarder forwards TCP connections from a loopback port to an edge (the SlimFaas proxy). The edge sees
// the caller at 127.0.0.1, so the same access rules apply as on its own port.
type portForwarder struct {
	listener       *net.TCPListener
	target         string // host:port of the edge
	connGoroutines sync.WaitGroup
}

// listenIPv6Loopback returns a forwarder from [::1] to an edge that listens on IPv4. Some clients, such as
// Node 18, resolve localhost only to ::1. It returns nil and no error if no forwarder is needed, because the
// machine has no IPv6 or the edge is not bound to an IPv4 loopback address.
func listenIPv6Loopback(edgeAddress string) (*portForwarder, error) {
	addr, err := netip.ParseAddrPort(edgeAddress)
	if err != nil || !addr.Addr().IsLoopback() || !addr.Addr().Is4() {
		return nil, nil // Go's listeners on ":80" and "0.0.0.0:80" already include ::1
	}
	l, err := net.ListenTCP("tcp6", &net.TCPAddr{IP: net.IPv6loopback, Port: int(addr.Port())})
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("cannot also listen on port %d of ::1: another program is using it, "+
			"and clients that resolve localhost to ::1 will reach that program: %w", addr.Port(), err)
	case err != nil:
		return nil, nil // this machine has no IPv6
	}
	return &portForwarder{listener: l, target: net.JoinHostPort("127.0.0.1", strconv.Itoa(int(addr.Port())))}, nil
}

// lingerTimeout is how long a caller may keep sending after the edge has closed the connection. Closing at
// once would reset the connection before the caller has read the last response.
const lingerTimeout = 500 * time.Millisecond

// run accepts connections until ctx is done, and then waits for the edge to close the open ones.
func (f *portForwarder) run(ctx context.Context, log *slog.Logger) {
	defer f.connGoroutines.Wait()
	defer context.AfterFunc(ctx, func() { _ = f.listener.Close() })()
	for {
		caller, err := f.listener.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // one connection failed, or file descriptors ran out
			log.Warn("accepting connection failed", "address", f.listener.Addr().String(), "err", err)
			notify.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		f.connGoroutines.Go(func() { f.forwardConn(ctx, caller) })
	}
}

func (f *portForwarder) forwardConn(ctx context.Context, caller *net.TCPConn) {
	defer func() { _ = caller.Close() }()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", f.target)
	if err != nil {
		_ = caller.SetLinger(0) // send a reset, which cannot be mistaken for an empty response
		return
	}
	edge := conn.(*net.TCPConn)
	defer func() { _ = edge.Close() }()
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() { copyOneDirection(edge, caller) })
	copyOneDirection(caller, edge)
	_ = caller.SetReadDeadline(time.Now().Add(lingerTimeout))
}

// copyOneDirection copies one direction of a connection, and then closes that direction. After an error it resets the
// connection.
func copyOneDirection(dst, src *net.TCPConn) {
	if _, err := io.Copy(dst, src); err != nil {
		_ = dst.SetLinger(0)
		_ = dst.Close()
		return
	}
	_ = dst.CloseWrite()
}
