package ports

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// Sizes, flags and attributes from linux/unix_diag.h.
const (
	unixRequestSize  = 24 // struct unix_diag_req
	unixResponseSize = 16 // struct unix_diag_msg
	showUnixName     = 1  // UDIAG_SHOW_NAME
	showUnixPeer     = 4  // UDIAG_SHOW_PEER
	attrUnixName     = 0  // UNIX_DIAG_NAME
	attrUnixPeer     = 2  // UNIX_DIAG_PEER
)

// HasUnixConnection reports whether any of the clients is connected to a Unix socket of any of the servers. It returns
// false if the kernel does not tell.
func HasUnixConnection(clientPIDs, serverPIDs []int) bool {
	request := make([]byte, unixRequestSize)
	request[0] = unix.AF_UNIX
	binary.NativeEndian.PutUint32(request[4:], 1<<stateEstablished)
	binary.NativeEndian.PutUint32(request[12:], showUnixName|showUnixPeer)
	var accepted []Socket
	peerOf := map[uint64]Socket{}
	err := sockDiag.query(unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, request, unixResponseSize, func(msg []byte) {
		attrs := msg[unixResponseSize:]
		peer := findAttribute(attrs, attrUnixPeer)
		// An accepted socket has the name of its listener. A client's has none, and neither has a socketpair.
		if findAttribute(attrs, attrUnixName) != nil && len(peer) >= 4 {
			socket := Socket{ID: uint64(binary.NativeEndian.Uint32(msg[4:]))}
			accepted = append(accepted, socket)
			peerOf[socket.ID] = Socket{ID: uint64(binary.NativeEndian.Uint32(peer))}
		}
	})
	if err != nil {
		return false
	}
	var peers []Socket
	for _, socket := range SocketsHeldBy(serverPIDs, accepted) {
		peers = append(peers, peerOf[socket.ID])
	}
	return len(SocketsHeldBy(clientPIDs, peers)) > 0
}
