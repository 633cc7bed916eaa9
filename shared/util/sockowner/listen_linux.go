package sockowner

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// ListListeners returns the listening sockets in the order of their creation. It queries the kernel over netlink
// (sock_diag), which takes about 0.1 ms. If that fails, it reads the tables in /proc, which are slower
// because they also list every connection.
func ListListeners() ([]Socket, error) {
	all, err := listListenersFromNetlink()
	if err != nil {
		all, err = listListenersFromProc()
		if err != nil {
			return nil, err
		}
	}
	// The ID is the socket's inode number, which the kernel assigns in roughly ascending order.
	slices.SortFunc(all, func(a, b Socket) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}

// MayBeListening reports whether a socket may be reachable at the port on 127.0.0.1. It also returns true if
// the query fails, so only false is certain. It is about ten times as fast as ListListeners.
func MayBeListening(port int) bool {
	local := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(port))
	_, _, err := querySocket(local, netip.AddrPortFrom(netip.IPv4Unspecified(), 0))
	return !errors.Is(err, unix.ENOENT)
}

// querySocket returns the inode and the state of the TCP socket that receives what peer sends to local over loopback.
// Without a connection, that may be a listener. The error is ENOENT if there is no such socket.
func querySocket(local, peer netip.AddrPort) (inode uint64, state byte, err error) {
	// The request is a struct inet_diag_req_v2: family, protocol, state mask, ports, addresses, interface and cookie.
	request := make([]byte, queryOneRequestSize)
	request[0] = unix.AF_INET
	if local.Addr().Is6() {
		request[0] = unix.AF_INET6
	}
	request[1] = unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(request[4:], ^uint32(0))
	binary.BigEndian.PutUint16(request[8:], local.Port())
	binary.BigEndian.PutUint16(request[10:], peer.Port())
	copy(request[12:], local.Addr().AsSlice())
	copy(request[28:], peer.Addr().AsSlice())
	binary.NativeEndian.PutUint32(request[44:], loopbackIndex)
	binary.NativeEndian.PutUint64(request[48:], ^uint64(0)) // INET_DIAG_NOCOOKIE: match any socket
	err = sockDiag.query(msgTypeQueryOne, 0, request, diagResponseSize, func(msg []byte) {
		inode, state = parseSocket(msg).ID, msg[1]
	})
	return inode, state, err
}

// Message types, sizes and offsets from linux/inet_diag.h. One socket is requested with struct
// inet_diag_req_v2, all sockets with inet_diag_req, and the response is an inet_diag_msg. The older
// inet_diag_req returns IPv4 and IPv6 sockets in one response, which halves the time.
const (
	msgTypeQueryOne     = unix.SOCK_DIAG_BY_FAMILY
	queryOneRequestSize = 56
	msgTypeQueryAll     = 18 // TCPDIAG_GETSOCK
	queryAllRequestSize = 60
	diagStatesOffset    = 52 // of idiag_states in inet_diag_req
	diagResponseSize    = 72
	attrIPv6Only        = 11 // INET_DIAG_SKV6ONLY
	stateListen         = 10 // TCP_LISTEN
	stateEstablished    = 1  // TCP_ESTABLISHED
	loopbackIndex       = 1  // LOOPBACK_IFINDEX
)

func listListenersFromNetlink() (all []Socket, err error) {
	request := make([]byte, queryAllRequestSize)
	request[0] = unix.AF_INET
	binary.NativeEndian.PutUint32(request[diagStatesOffset:], 1<<stateListen)
	err = sockDiag.query(msgTypeQueryAll, unix.NLM_F_DUMP, request, diagResponseSize, func(msg []byte) {
		all = append(all, parseSocket(msg))
	})
	return all, err
}

// sockDiag is the connection that all queries share.
var sockDiag diagConn

// diagConn is a netlink connection for socket queries. It opens on first use and runs one query at a time.
type diagConn struct {
	mu     sync.Mutex // guards the fields below
	fd     int        // 0 until opened
	seq    uint32     // sequence number of the last request
	buffer []byte
}

// query sends a request and calls handle for each message of the response that has at least minSize bytes.
func (d *diagConn) query(msgType uint16, flags uint16, payload []byte, minSize int, handle func([]byte)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fd == 0 {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
		if err != nil {
			return fmt.Errorf("opening sock_diag socket: %w", err)
		}
		d.fd, d.buffer = fd, make([]byte, 32<<10)
	}
	d.seq++
	request := make([]byte, unix.SizeofNlMsghdr, unix.SizeofNlMsghdr+queryAllRequestSize)
	// The header is a struct nlmsghdr: length, type, flags and sequence number.
	binary.NativeEndian.PutUint32(request, uint32(len(request)+len(payload)))
	binary.NativeEndian.PutUint16(request[4:], msgType)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|flags)
	binary.NativeEndian.PutUint32(request[8:], d.seq)
	if err := unix.Sendto(d.fd, append(request, payload...), 0,
		&unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return fmt.Errorf("sending sock_diag request: %w", err)
	}
	for {
		n, _, err := unix.Recvfrom(d.fd, d.buffer, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return fmt.Errorf("reading sock_diag response: %w", err)
		}
		messages, err := syscall.ParseNetlinkMessage(d.buffer[:n])
		if err != nil {
			return fmt.Errorf("parsing sock_diag response: %w", err)
		}
		for _, m := range messages {
			switch {
			case m.Header.Seq != d.seq: // left over from an earlier, failed query
			case m.Header.Type == unix.NLMSG_DONE:
				return nil
			case m.Header.Type == unix.NLMSG_ERROR && len(m.Data) >= 4:
				return fmt.Errorf("sock_diag query failed: %w", syscall.Errno(-int32(binary.NativeEndian.Uint32(m.Data))))
			case len(m.Data) >= minSize:
				handle(m.Data)
				if flags&unix.NLM_F_DUMP == 0 {
					return nil
				}
			}
		}
	}
}

// parseSocket decodes an inet_diag_msg and its attributes. The message has the address family at offset 0,
// the local port at 4, the local address at 8, the user ID at 64 and the inode at 68.
func parseSocket(m []byte) Socket {
	s := Socket{
		Port: int(binary.BigEndian.Uint16(m[4:])),
		UID:  int(binary.NativeEndian.Uint32(m[64:])),
		ID:   uint64(binary.NativeEndian.Uint32(m[68:])),
	}
	if m[0] == unix.AF_INET {
		s.IP = netip.AddrFrom4([4]byte(m[8:12]))
		return s
	}
	s.IP = netip.AddrFrom16([16]byte(m[8:24]))
	if value := findAttribute(m[diagResponseSize:], attrIPv6Only); len(value) > 0 {
		s.IPv6Only = value[0] != 0
	}
	return s
}

// findAttribute returns the value of a netlink attribute, or nil if attrs has none of that type.
func findAttribute(attrs []byte, attrType uint16) []byte {
	for len(attrs) >= unix.SizeofRtAttr {
		size := int(binary.NativeEndian.Uint16(attrs))
		if size < unix.SizeofRtAttr || size > len(attrs) {
			break
		}
		if binary.NativeEndian.Uint16(attrs[2:]) == attrType {
			return attrs[unix.SizeofRtAttr:size]
		}
		// Attributes are padded to a multiple of 4 bytes.
		attrs = attrs[min(len(attrs), (size+3)&^3):]
	}
	return nil
}
