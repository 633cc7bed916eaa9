package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/tcprelay"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
)

// ServeTCP connects a caller's raw TCP connection to a replica, and relays bytes until both sides have finished or
// ctx is done. Of c, it uses the port, the leases and the timeouts for failover and idle streams. An error means that
// no replica accepted the connection. The caller of ServeTCP closes callerConn.
func (f *Forwarder) ServeTCP(ctx context.Context, callerConn *net.TCPConn, c *Call) error {
	x := &exchange{Call: *c, lease: c.InitialLease, reusePolicy: upstream.ReuseNever}
	defer func() { x.lease.End() }()
	replicaConn, err := f.connectTCP(ctx, x)
	if err != nil {
		return err
	}
	defer func() { _ = replicaConn.Close() }()
	if c.Port.ProxyProtocol {
		source, destination := callerConn.RemoteAddr().(*net.TCPAddr), callerConn.LocalAddr().(*net.TCPAddr)
		if _, err := replicaConn.Write(tcprelay.ProxyHeader(source.AddrPort(), destination.AddrPort())); err != nil {
			return fmt.Errorf("sending the PROXY protocol header: %w", err)
		}
	}
	x.lease.MarkTCPEstablished()
	ctx, release := x.trackRelay(ctx, replica.TCP)
	defer release()
	tcprelay.Run(ctx, callerConn, replicaConn, x.recordActivity)
	return nil
}

// connectTCP opens a new connection to the call's replica, with the same failover as for a request.
func (f *Forwarder) connectTCP(ctx context.Context, x *exchange) (*net.TCPConn, error) {
	conn, err := f.connect(ctx, x)
	if err != nil {
		return nil, err
	}
	raw, _ := conn.Detach() // nothing has been read
	tcpConn, ok := raw.(*net.TCPConn)
	if !ok {
		_ = conn.Close()
		return nil, errors.New("the replica cannot be reached over plain TCP")
	}
	return tcpConn, nil
}
