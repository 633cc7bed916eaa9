package deadpeer

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// findConnections adds the descriptors that are connected to any of replicas to found.
func findConnections(replicas replicaSet, found map[int]watchedConn) error {
	if len(replicas) == 0 {
		return nil
	}
	table, err := socket.OpenDescriptorTable()
	if err != nil {
		return err
	}
	defer table.Close()
	size, err := table.Size()
	for fd := range size {
		if peer := peerOf(fd); replicas.contains(peer) && found[fd].peer != peer {
			found[fd] = watchedConn{peer: peer, restoreKeepAlive: saveKeepAlive(fd)}
		}
	}
	return err
}

// saveKeepAlive returns a function that restores a socket's current keep-alive settings.
func saveKeepAlive(fd int) (restore func()) {
	options := []struct{ level, name, value int }{
		{level: unix.IPPROTO_TCP, name: unix.TCP_KEEPCNT},
		{level: unix.IPPROTO_TCP, name: unix.TCP_KEEPINTVL},
		{level: unix.IPPROTO_TCP, name: unix.TCP_KEEPIDLE},
		{level: unix.SOL_SOCKET, name: unix.SO_KEEPALIVE},
	}
	for i, option := range options {
		value, err := unix.GetsockoptInt(fd, option.level, option.name)
		if err != nil { // closed, or not TCP
			return func() {}
		}
		options[i].value = value
	}
	return func() {
		for _, option := range options {
			_ = unix.SetsockoptInt(fd, option.level, option.name, option.value) // fails only if it has just been closed
		}
	}
}

// peerOf returns the remote address of a socket, or zero.
func peerOf(fd int) netip.AddrPort {
	address, _ := unix.Getpeername(fd)
	switch a := address.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port))
	}
	return netip.AddrPort{}
}
