package ports

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// isFree reports whether the port can be bound both on loopback and on all addresses.
func isFree(port int) bool {
	if tryBind(unix.AF_INET, &unix.SockaddrInet4{Port: port}) != nil ||
		tryBind(unix.AF_INET, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}) != nil {
		return false
	}
	// Any other error means that the machine has no IPv6.
	return !errors.Is(tryBind(unix.AF_INET6, &unix.SockaddrInet6{Port: port}), unix.EADDRINUSE)
}

// tryBind binds a TCP socket as a server would, and closes it.
func tryBind(family int, address unix.Sockaddr) error {
	// A child process that started meanwhile would hold a copy of the socket, and keep the port busy for a moment.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := unix.Socket(family, unix.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return err
	}
	return unix.Bind(fd, address)
}

// NeedsPrivileges reports whether this user may not listen on a port.
func NeedsPrivileges(port int) bool {
	return errors.Is(tryBind(unix.AF_INET, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}), unix.EACCES)
}

// LeadsNowhere reports whether a port is not free although no connection to localhost would reach anything there:
// it only needs privileges, or is in use on another address.
func LeadsNowhere(port int) bool {
	sockets, err := sockowner.ListListeners()
	if err != nil {
		return NeedsPrivileges(port)
	}
	socket, isListening := sockowner.FindListenerOnPort(port, sockets)
	if !isListening {
		return NeedsPrivileges(port)
	}
	return socket.DialHost() != "127.0.0.1" && socket.DialHost() != "::1"
}
