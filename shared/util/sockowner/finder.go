package sockowner

import (
	"context"
	"net/netip"
)

// Conn is a TCP connection, as its client sees it.
//
// A connection is identified by both of its ends. Linux gives one source port to several connections if their
// destinations differ, so the client's end alone could be that of another process.
type Conn struct{ Client, Server netip.AddrPort }

// normalized returns c without the IPv4-in-IPv6 prefixes that a dual-stack socket adds.
func (c Conn) normalized() Conn {
	unmap := func(end netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(end.Addr().Unmap(), end.Port()) }
	return Conn{Client: unmap(c.Client), Server: unmap(c.Server)}
}

// A Finder finds which of some process groups has opened a loopback connection. On a laptop, nothing else tells the
// calls of a function from those of any other program.
type Finder struct {
	find func(context.Context, Conn) (group int, err error)
}

// Find returns which of the process groups, with its descendants, has opened c, or 0.
func (f *Finder) Find(ctx context.Context, c Conn) (group int, err error) {
	return f.find(ctx, c.normalized())
}
