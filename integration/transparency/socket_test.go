package transparency

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// A limitedConn has small buffers, so that the kernel does not absorb a body that nobody reads.
//
// The size of the receive buffer is locked only during a read, which is when the kernel would tune it. If it stayed
// locked, the kernel would now and then drop a segment of a window that it has announced. The sender then backs off
// while nobody reads, and stays silent for up to as long again.
type limitedConn struct{ *net.TCPConn }

func limitBuffers(conn net.Conn) limitedConn {
	c := limitedConn{conn.(*net.TCPConn)}
	_ = c.SetReadBuffer(256 << 10)
	_ = c.SetWriteBuffer(256 << 10)
	c.setBufferLocks(unix.SOCK_SNDBUF_LOCK)
	return c
}

func (c limitedConn) Read(p []byte) (int, error) {
	raw, _ := c.SyscallConn()
	_ = raw.Read(func(fd uintptr) bool { // waits without the lock, because the buffer may fill in the meantime
		ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		return ready != 0
	})
	c.setBufferLocks(unix.SOCK_SNDBUF_LOCK | unix.SOCK_RCVBUF_LOCK)
	defer c.setBufferLocks(unix.SOCK_SNDBUF_LOCK)
	return c.TCPConn.Read(p)
}

func (c limitedConn) setBufferLocks(locks int) {
	raw, _ := c.SyscallConn()
	_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BUF_LOCK, locks) })
}

// freeze makes one of the suite's own sockets drop all that it receives, like a host that has lost power.
func freeze(socket syscall.Conn) (thaw func()) {
	raw, _ := socket.SyscallConn()
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
	})
	return func() {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) })
	}
}
