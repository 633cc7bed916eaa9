//go:build !windows

package httpserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// attachTimeout is how long AttachSocket waits for a free file descriptor.
const attachTimeout = time.Minute

// peekByte checks for a byte on the socket without consuming it and without blocking.
func peekByte(fd uintptr) (int, error) {
	var buf [1]byte
	n, _, err := syscall.Recvfrom(int(fd), buf[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return n, err
}

// isReadable reports whether a socket has input or, if it listens, a connection to accept. It does not block.
func isReadable(fd uintptr) bool {
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(fds, 0); !errors.Is(err, unix.EINTR) {
			return fds[0].Revents&unix.POLLIN != 0
		}
	}
}

// socketError returns the socket's pending error number, or zero if there is none.
func socketError(fd uintptr) (int, error) {
	return syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_ERROR)
}

// DuplicateSocket returns a new descriptor for the socket of c. The descriptor is not registered with Go's network
// poller, so closing c afterwards removes the socket from the poller.
func DuplicateSocket(c syscall.Conn) (fd int, err error) {
	spareDescriptors.refill() // reserve the descriptors that AttachSocket needs if the process runs out
	raw, err := c.SyscallConn()
	if err == nil {
		var dupErr error
		err = raw.Control(func(original uintptr) { fd, dupErr = unix.FcntlInt(original, unix.F_DUPFD_CLOEXEC, 0) })
		err = errors.Join(err, dupErr)
	}
	if err != nil {
		return -1, fmt.Errorf("duplicating a socket: %w", err)
	}
	return fd, nil
}

// AttachSocket turns a descriptor from DuplicateSocket back into a connection. It always closes fd. If the
// process has no free descriptor, AttachSocket uses a reserved one or waits, because a request may be in
// progress on the connection.
func AttachSocket(fd int) (*net.TCPConn, error) {
	defer spareDescriptors.refill()
	file := os.NewFile(uintptr(fd), "socket")
	defer file.Close()
	var c net.Conn
	attach := func() (err error) {
		c, err = net.FileConn(file)
		return err
	}
	err := RetryWithFreeDescriptor(context.Background(), attachTimeout, func() error {
		err := attach()
		if isOutOfDescriptors(err) {
			return spareDescriptors.retryWithSpares(err, attach)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("giving a socket to Go's poller: %w", err)
	}
	return c.(*net.TCPConn), nil // only TCP sockets are duplicated
}

func closeSocket(fd int) { _ = syscall.Close(fd) }

// shutdownSocket shuts down both directions. It ignores the error, which means that the connection has
// already ended.
func shutdownSocket(fd int) { _ = syscall.Shutdown(fd, syscall.SHUT_RDWR) }
