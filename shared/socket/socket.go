package socket

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/shared/internal/memnet"
)

// disabled is inverted so that the zero value uses raw system calls.
var disabled atomic.Bool

// SetEnabled turns raw system calls on or off for the whole process. They are on by default. Connections that already
// exist are not affected.
func SetEnabled(enabled bool) { disabled.Store(!enabled) }

// Enabled reports whether raw system calls are turned on.
func Enabled() bool { return !disabled.Load() }

// IsSimulated reports whether a test has given Listen and Dialer an in-memory network; see testkit.Simulate.
func IsSimulated() bool { return memnet.Installed() != nil }

// Listen opens a TCP listener.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	if simulated := memnet.Installed(); simulated != nil {
		return simulated.Listen(address)
	}
	return (&net.ListenConfig{}).Listen(ctx, "tcp", address)
}

// Dialer is a net.Dialer that wraps its connections with WithRawSyscalls.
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
	c, err := d.Dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return WithRawSyscalls(c), nil
}
