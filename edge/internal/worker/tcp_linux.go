package worker

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxUnsentBytes limits the unsent bytes in the kernel's socket buffer. Without a limit they grow to several MiB,
// and delay any ping or pong behind them. Bytes in flight do not count, so fast links stay fast.
const maxUnsentBytes = 64 << 10

// limitUnsentBytes applies maxUnsentBytes to a connection, where the kernel supports that.
func limitUnsentBytes(c net.Conn) {
	withSocketFD(c, func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes) })
}

// isPeerUnreachable reports whether the remote host has failed to acknowledge several TCP retransmissions or
// probes in a row.
func isPeerUnreachable(c net.Conn) (unreachable bool) {
	const maxUnacked = 3
	withSocketFD(c, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		unreachable = err == nil && max(info.Retransmits, info.Probes) >= maxUnacked
	})
	return unreachable
}

// withSocketFD calls f with the file descriptor of c, unless c has none or is closed.
func withSocketFD(c net.Conn, f func(fd int)) {
	if tlsConn, ok := c.(interface{ NetConn() net.Conn }); ok {
		c = tlsConn.NetConn()
	}
	tcp, ok := c.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) { f(int(fd)) })
}
