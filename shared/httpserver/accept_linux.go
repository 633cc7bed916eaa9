package httpserver

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// canDetachListener reports whether an event loop can accept connections on this platform.
const canDetachListener = true

// setInheritedOptions sets the options that package net sets on each accepted connection. Linux copies them from
// the listener, which saves five system calls per connection.
func setInheritedOptions(_, _ string, listener syscall.RawConn) (err error) {
	controlErr := listener.Control(func(fd uintptr) { err = SetDefaultTCPOptions(int(fd)) })
	return errors.Join(controlErr, err)
}

// SetDefaultTCPOptions gives a socket the options that package net gives its connections: no delay for small
// writes, and keep-alive probes every 15 s. It exists only on Linux.
func SetDefaultTCPOptions(fd int) error {
	const keepAliveSeconds = 15
	return os.NewSyscallError("setsockopt", errors.Join(
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, keepAliveSeconds),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, keepAliveSeconds),
	))
}

// acceptSocket accepts a connection as a non-blocking socket. peer is nil if none is waiting, or after an error.
func acceptSocket(listenerFD int) (fd int, peer *net.TCPAddr, err error) {
	for {
		var address unix.RawSockaddrInet6 // also holds an IPv4 address
		size := uint32(unix.SizeofSockaddrInet6)
		// The call never blocks, so the Go scheduler need not know about it.
		result, _, errno := unix.RawSyscall6(unix.SYS_ACCEPT4, uintptr(listenerFD),
			uintptr(unsafe.Pointer(&address)), uintptr(unsafe.Pointer(&size)), //nolint:gosec // the kernel stays within size
			unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0, 0)
		switch errno { //nolint:exhaustive // all other errors are reported
		case 0:
			return int(result), net.TCPAddrFromAddrPort(parseSockaddr(&address)), nil
		case unix.EAGAIN:
			return -1, nil, nil
		case unix.EINTR, unix.ECONNABORTED:
		default:
			return -1, nil, os.NewSyscallError("accept4", errno)
		}
	}
}

// closeSocketRaw is closeSocket without notifying the Go scheduler. Only SO_LINGER could make it block.
func closeSocketRaw(fd int) { _, _, _ = unix.RawSyscall(unix.SYS_CLOSE, uintptr(fd), 0, 0) }

// parseSockaddr converts an IPv4 or IPv6 socket address into the form that package net prints.
func parseSockaddr(raw *unix.RawSockaddrInet6) netip.AddrPort {
	portBytes := (*[2]byte)(unsafe.Pointer(&raw.Port)) //nolint:gosec // the port is in network byte order
	port := uint16(portBytes[0])<<8 | uint16(portBytes[1])
	if raw.Family == unix.AF_INET {
		ipv4 := (*unix.RawSockaddrInet4)(unsafe.Pointer(raw)) //nolint:gosec // the family says so
		return netip.AddrPortFrom(netip.AddrFrom4(ipv4.Addr), port)
	}
	address := netip.AddrFrom16(raw.Addr).Unmap()
	if raw.Scope_id != 0 {
		address = address.WithZone(strconv.Itoa(int(raw.Scope_id)))
	}
	return netip.AddrPortFrom(address, port)
}
