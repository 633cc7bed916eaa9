package worker

import (
	"crypto/tls"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// unacknowledged says whether the other machine has answered none of several segments in a row.
func unacknowledged(c net.Conn) (lost bool) {
	const several = 3
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	tcp, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // fails on a closed connection, which the reader notices
		//nolint:gosec // a descriptor fits an int
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		lost = err == nil && max(info.Retransmits, info.Probes) >= several
	})
	return lost
}
