package tcprelay

import (
	"errors"
	"io"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// AwaitData blocks until a byte can be read from c, without consuming it. It returns io.EOF if the peer finishes
// without sending one, and respects the read deadline.
func AwaitData(c *net.TCPConn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var n int
	var peekErr error
	err = raw.Read(func(fd uintptr) bool {
		n, _, peekErr = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		return !errors.Is(peekErr, syscall.EAGAIN)
	})
	if err == nil && peekErr == nil && n == 0 {
		return io.EOF
	}
	return errors.Join(err, peekErr)
}

// hasInput reports whether a read from c would return at once. Unlike a peek, it leaves a pending error for that read.
func hasInput(c syscall.Conn) (ready bool) {
	withDescriptor(c, func(fd uintptr) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		ready = n > 0
	})
	return ready
}

// isConnected reports whether at least one direction of c is still open.
func isConnected(c syscall.Conn) (connected bool) {
	withDescriptor(c, func(fd uintptr) {
		_, err := syscall.Getpeername(int(fd))
		connected = err == nil
	})
	return connected
}

// takeFatalError returns and clears the error that has ended c, unless a read or a write has already reported it.
func takeFatalError(c syscall.Conn) (fatal error) {
	if isConnected(c) {
		return nil // any pending error is transient, such as an ICMP message
	}
	withDescriptor(c, func(fd uintptr) {
		if errno, _ := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_ERROR); errno != 0 {
			fatal = syscall.Errno(errno)
		}
	})
	return fatal
}

// withDescriptor calls f with the descriptor of c, unless c is closed.
func withDescriptor(c syscall.Conn, f func(fd uintptr)) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(f)
	}
}
