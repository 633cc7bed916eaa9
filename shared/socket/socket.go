// Package socket reads and writes TCP connections without waking a second thread.
//
// Go's runtime has a thread that looks for system calls which block. In a program that waits, each ordinary system
// call wakes that thread, which then looks every 20 µs until the program waits again. A call on a socket never blocks,
// so the runtime need not know of the call.
package socket

import (
	"context"
	"net"
)

// Dialer is a net.Dialer whose connections are Quiet.
type Dialer struct{ net.Dialer }

// Dial is DialContext without a context.
func (d *Dialer) Dial(network, address string) (net.Conn, error) {
	return d.DialContext(context.Background(), network, address)
}

// DialContext connects as a net.Dialer does.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := d.Dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return Quiet(c), nil
}
