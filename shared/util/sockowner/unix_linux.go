package sockowner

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

// UnixConnections returns the Unix connections that the processes have accepted, and those that they have opened. Each
// is identified by the ID of its accepted socket. Both lists are empty if the kernel does not tell.
func UnixConnections(pids []int) (accepted, opened []uint64) {
	request := make([]byte, unixRequestSize)
	request[0] = unix.AF_UNIX
	binary.NativeEndian.PutUint32(request[4:], 1<<stateEstablished)
	binary.NativeEndian.PutUint32(request[12:], showUnixName|showUnixPeer)
	var serverEnds, clientEnds []Socket
	serverEndOf := map[Socket]uint64{}
	err := sockDiag.query(unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, request, unixResponseSize, func(msg []byte) {
		attrs := msg[unixResponseSize:]
		peer := findAttribute(attrs, attrUnixPeer)
		// An accepted socket has the name of its listener. A client's has none, and neither has a socketpair.
		if findAttribute(attrs, attrUnixName) != nil && len(peer) >= 4 {
			serverEnd := Socket{ID: uint64(binary.NativeEndian.Uint32(msg[4:]))}
			clientEnd := Socket{ID: uint64(binary.NativeEndian.Uint32(peer))}
			serverEnds, clientEnds = append(serverEnds, serverEnd), append(clientEnds, clientEnd)
			serverEndOf[clientEnd] = serverEnd.ID
		}
	})
	if err != nil {
		return nil, nil
	}
	for _, serverEnd := range SocketsHeldBy(pids, serverEnds) {
		accepted = append(accepted, serverEnd.ID)
	}
	for _, clientEnd := range SocketsHeldBy(pids, clientEnds) {
		opened = append(opened, serverEndOf[clientEnd])
	}
	return accepted, opened
}
