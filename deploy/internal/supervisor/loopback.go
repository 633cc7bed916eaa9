package supervisor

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

// loopback passes connections to the IPv6 loopback address on to the first edge. Some clients, such as Node 18, take
// localhost for that address alone. The edge sees the caller at 127.0.0.1, so the same rules hold for it.
type loopback struct {
	listener *net.TCPListener
	edge     string
	work     sync.WaitGroup
}

// listenLoopback begins beside an edge that listens at an address of IPv4. Nil without an error: there is nothing to
// do, because this machine has no IPv6, or the edge listens there itself.
func listenLoopback(edge string) (*loopback, error) {
	at, err := netip.ParseAddrPort(edge)
	if err != nil || !at.Addr().IsLoopback() && !at.Addr().IsUnspecified() || !at.Addr().Is4() {
		return nil, nil // an address without a host is every address
	}
	l, err := net.ListenTCP("tcp6", &net.TCPAddr{IP: net.IPv6loopback, Port: int(at.Port())})
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("listening on port %d of ::1, too: another program has it, and clients that take "+
			"localhost for ::1 reach that one: %w", at.Port(), err)
	case err != nil:
		return nil, nil // without IPv6 nobody can call there
	}
	return &loopback{listener: l, edge: net.JoinHostPort("127.0.0.1", strconv.Itoa(int(at.Port())))}, nil
}

// lingers is how long a caller may still send when the edge has ended the connection: an orderly end lets it read the
// last answer.
const lingers = 500 * time.Millisecond

// run until ctx ends. Connections that are open then last as long as the edge keeps them.
func (l *loopback) run(ctx context.Context, log *slog.Logger) {
	defer l.work.Wait()
	defer context.AfterFunc(ctx, func() { _ = l.listener.Close() })()
	for {
		caller, err := l.listener.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // of one connection, or there are too many
			log.Warn("a connection was not taken", "address", l.listener.Addr().String(), "err", err)
			notify.Pause(ctx, 100*time.Millisecond)
			continue
		}
		l.work.Go(func() { l.pass(ctx, caller) })
	}
}

func (l *loopback) pass(ctx context.Context, caller *net.TCPConn) {
	defer func() { _ = caller.Close() }()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", l.edge)
	if err != nil {
		_ = caller.SetLinger(0) // the caller reads that the connection broke, and not an empty answer
		return
	}
	edge := conn.(*net.TCPConn) // what "tcp" gives
	defer func() { _ = edge.Close() }()
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() { copyHalf(edge, caller) })
	copyHalf(caller, edge)
	_ = caller.SetReadDeadline(time.Now().Add(lingers))
}

// copyHalf copies until one side ends its half, and ends the other's.
func copyHalf(to, from *net.TCPConn) {
	if _, err := io.Copy(to, from); err != nil {
		_ = to.SetLinger(0)
		_ = to.Close()
		return
	}
	_ = to.CloseWrite()
}
