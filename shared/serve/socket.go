//go:build !windows

package serve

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

// attachTimeout is how long Attach waits for a free descriptor.
const attachTimeout = time.Minute

// peek at the next byte on a socket, and leave it there. It does not wait.
func peek(fd uintptr) (int, error) {
	var one [1]byte
	n, _, err := syscall.Recvfrom(int(fd), one[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
	return n, err
}

// fault of a socket that nobody has heard of yet; zero: there is none.
func fault(fd uintptr) (int, error) {
	return syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_ERROR)
}

// Duplicate returns another descriptor of a connection's socket. Go's poller does not know this descriptor, and knows
// the socket no more once the connection is closed.
func Duplicate(c syscall.Conn) (fd int, err error) {
	spares.refill() // for the way back
	raw, err := c.SyscallConn()
	if err == nil {
		var failed error
		err = raw.Control(func(of uintptr) { fd, failed = unix.FcntlInt(of, unix.F_DUPFD_CLOEXEC, 0) })
		err = errors.Join(err, failed)
	}
	if err != nil {
		return -1, fmt.Errorf("duplicating a socket: %w", err)
	}
	return fd, nil
}

// Attach makes a connection of a descriptor from Duplicate. The descriptor is closed in any case. If the process
// has no free descriptor, Attach uses a spare one or waits, because a request may be under way on the connection.
func Attach(fd int) (*net.TCPConn, error) {
	defer spares.refill()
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
			return spares.lend(err, attach)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("giving a socket to Go's poller: %w", err)
	}
	return c.(*net.TCPConn), nil // only sockets of TCP are duplicated
}

func closeSocket(fd int) { _ = syscall.Close(fd) }

// shutSocket fails on a connection that has ended already.
func shutSocket(fd int) { _ = syscall.Shutdown(fd, syscall.SHUT_RDWR) }
