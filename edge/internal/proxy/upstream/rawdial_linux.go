package upstream

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"syscall"

	"github.com/slimfaas/slimfaas/shared/httpserver"
)

// startDial opens a non-blocking socket and starts to connect it to address. It supports only IP addresses
// without a zone. The first write reports the result of the dial.
func startDial(address string) (fd int, err error) {
	if err := checkDialAddress("tcp", address, nil); err != nil {
		return -1, err
	}
	addrPort := netip.MustParseAddrPort(address) // checkDialAddress has parsed it
	addr, port := addrPort.Addr().Unmap(), int(addrPort.Port())
	family, peer := syscall.AF_INET6, syscall.Sockaddr(&syscall.SockaddrInet6{Addr: addr.As16(), Port: port})
	if addr.Is4() {
		family, peer = syscall.AF_INET, &syscall.SockaddrInet4{Addr: addr.As4(), Port: port}
	} else if addr.Zone() != "" {
		return -1, errors.ErrUnsupported
	}
	fd, err = syscall.Socket(family, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("opening a socket: %w", err)
	}
	err = httpserver.SetDefaultTCPOptions(fd)
	if err == nil {
		err = syscall.Connect(fd, peer)
	}
	if (err != nil && !errors.Is(err, syscall.EINPROGRESS)) || isConnectedToItself(fd, peer) {
		_ = syscall.Close(fd)
		return -1, fmt.Errorf("connecting to %s: %w", address, err)
	}
	return fd, nil
}

// isConnectedToItself reports whether the kernel has chosen peer as the local address of fd. That can happen if
// nothing listens on a local port in the ephemeral range, and the socket would then receive its own request.
func isConnectedToItself(fd int, peer syscall.Sockaddr) bool {
	local, _ := syscall.Getsockname(fd) // fails only for an invalid descriptor
	return reflect.DeepEqual(local, peer)
}
