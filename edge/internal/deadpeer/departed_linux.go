package deadpeer

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/shared/socket"
)

// findConnections adds the descriptors that are connected to any of replicas to found.
func findConnections(replicas map[netip.AddrPort]bool, found map[int]netip.AddrPort) error {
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
		if peer := peerOf(fd); replicas[peer] || replicas[netip.AddrPortFrom(peer.Addr(), 0)] {
			found[fd] = peer
		}
	}
	return err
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
