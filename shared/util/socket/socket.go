package socket

import (
	"context"
	"net"

	"github.com/slimfaas/slimfaas/shared/util/memnet"
)

// IsSimulated reports whether a test has given Listen and Dialer an in-memory network; see testkit.Simulate.
func IsSimulated() bool { return memnet.Installed() != nil }

// Listen opens a TCP listener.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	if simulated := memnet.Installed(); simulated != nil {
		return simulated.Listen(address)
	}
	return (&net.ListenConfig{}).Listen(ctx, "tcp", address)
}

// Dialer is a net.Dialer that uses the in-memory network of a test, if there is one.
type Dialer struct{ net.Dialer }

// Dial is DialContext without a context.
func (d *Dialer) Dial(network, address string) (net.Conn, error) {
	return d.DialContext(context.Background(), network, address)
}

// DialContext connects as a net.Dialer does.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if simulated := memnet.Installed(); simulated != nil {
		return simulated.DialFrom(ctx, d.LocalAddr, address)
	}
	return d.Dialer.DialContext(ctx, network, address)
}
