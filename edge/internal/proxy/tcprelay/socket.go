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
func hasInput(c *net.TCPConn) (ready bool) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails only if closed, which the next read reports
			n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			ready = n > 0
		})
	}
	return ready
}

// isBroken reports whether c is closed or has a pending error, such as a reset by its peer.
func isBroken(c *net.TCPConn) (broken bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return true
	}
	err = raw.Control(func(fd uintptr) {
		errno, err := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_ERROR)
		broken = err != nil || errno != 0
	})
	return broken || err != nil
}
