package worker

import (
	"crypto/tls"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxUnsent bounds the bytes that wait in the kernel without having been sent. A ping or pong waits behind them, and
// without a bound they grow to several MiB. Bytes in flight do not count, so fast links stay fast.
const maxUnsent = 64 << 10

// limitUnsent applies maxUnsent to a connection, where the kernel supports that.
func limitUnsent(c net.Conn) {
	withSocket(c, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent) })
}

// unacknowledged says whether the other machine has answered none of several segments in a row.
func unacknowledged(c net.Conn) (lost bool) {
	const several = 3
	withSocket(c, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		lost = err == nil && max(info.Retransmits, info.Probes) >= several
	})
	return lost
}

// withSocket calls f with the socket of a connection, unless it has none or is closed.
func withSocket(c net.Conn, f func(fd int)) {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	tcp, ok := c.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) { f(int(fd)) }) //nolint:gosec // a descriptor fits an int
}
