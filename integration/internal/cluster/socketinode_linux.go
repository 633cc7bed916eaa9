package cluster

import (
	"encoding/binary"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// socketID is struct inet_diag_sockid of sock_diag(7). Ports and addresses are in network byte order.
type socketID struct {
	LocalPort, RemotePort [2]byte
	LocalIP, RemoteIP     [16]byte
	Interface             uint32
	Cookie                uint64
}

// diagRequest is a netlink message with a struct inet_diag_req_v2.
type diagRequest struct {
	Header           unix.NlMsghdr
	Family, Protocol uint8
	_                [6]byte // extensions, padding and states
	ID               socketID
}

// diagResponse is a netlink message with a struct inet_diag_msg.
type diagResponse struct {
	Header unix.NlMsghdr
	_      [4]byte // family, state and timer
	_      socketID
	_      [16]byte // expiry, queue lengths and owner
	Inode  uint32
}

// socketInode returns the inode of the IPv4 TCP socket with the given addresses. It asks the kernel for that one
// socket, because reading /proc/net/tcp scans all sockets of the machine, which can outlast Raft's timeouts.
func socketInode(local, remote *net.TCPAddr) (uint32, error) {
	const anyCookie = ^uint64(0)
	request := diagRequest{
		Header: unix.NlMsghdr{
			Len:   uint32(binary.Size(diagRequest{})),
			Type:  unix.SOCK_DIAG_BY_FAMILY,
			Flags: unix.NLM_F_REQUEST,
		},
		Family:   unix.AF_INET,
		Protocol: unix.IPPROTO_TCP,
		ID:       socketID{Cookie: anyCookie},
	}
	binary.BigEndian.PutUint16(request.ID.LocalPort[:], local.AddrPort().Port())
	binary.BigEndian.PutUint16(request.ID.RemotePort[:], remote.AddrPort().Port())
	copy(request.ID.LocalIP[:], local.IP.To4())
	copy(request.ID.RemoteIP[:], remote.IP.To4())
	message, err := binary.Append(nil, binary.NativeEndian, request)
	if err != nil {
		return 0, fmt.Errorf("encoding a sock_diag request: %w", err)
	}

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, fmt.Errorf("opening a sock_diag socket: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	if _, err := unix.Write(fd, message); err != nil {
		return 0, fmt.Errorf("sending a sock_diag request: %w", err)
	}
	message = make([]byte, binary.Size(diagResponse{})) // the kernel discards the rest
	if _, err := unix.Read(fd, message); err != nil {
		return 0, fmt.Errorf("reading a sock_diag response: %w", err)
	}
	var response diagResponse
	if _, err := binary.Decode(message, binary.NativeEndian, &response); err != nil {
		return 0, fmt.Errorf("decoding a sock_diag response: %w", err)
	}
	if response.Header.Type != unix.SOCK_DIAG_BY_FAMILY {
		return 0, fmt.Errorf("no socket is connected from %v to %v", local, remote)
	}
	return response.Inode, nil
}
