package ports

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Listening returns the listening sockets in the order of their creation. It queries the kernel over netlink
// (sock_diag), which takes about 0.1 ms. If that fails, it reads the tables in /proc, which are slower
// because they also list every connection.
func Listening() ([]Socket, error) {
	all, err := listeningFromNetlink()
	if err != nil {
		all, err = listeningFromProc()
		if err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b Socket) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}

// MayBeListening reports whether a socket may be reachable at the port on 127.0.0.1. It returns true if the
// kernel cannot tell. It is about ten times as fast as Listening.
func MayBeListening(port int) bool {
	request := make([]byte, diagOneSize)
	request[0], request[1] = unix.AF_INET, unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(request[4:], 1<<stateListen)
	binary.BigEndian.PutUint16(request[8:], uint16(port))
	copy(request[12:], []byte{127, 0, 0, 1})
	binary.NativeEndian.PutUint64(request[diagOneSize-8:], ^uint64(0)) // INET_DIAG_NOCOOKIE: match any socket
	found := false
	err := sockDiag.query(diagOne, 0, request, func([]byte) { found = true })
	return found || err != nil && !errors.Is(err, unix.ENOENT)
}

// Message types, sizes and offsets from linux/inet_diag.h. One socket is requested with struct
// inet_diag_req_v2, all sockets with inet_diag_req, and the response is an inet_diag_msg. The older
// inet_diag_req returns IPv4 and IPv6 sockets in one response, which halves the time.
const (
	diagOne          = unix.SOCK_DIAG_BY_FAMILY
	diagOneSize      = 56
	diagAll          = 18 // TCPDIAG_GETSOCK
	diagAllSize      = 60
	diagStatesOffset = 52 // of idiag_states in inet_diag_req
	diagResponseSize = 72
	diagIPv6Only     = 11 // INET_DIAG_SKV6ONLY
	stateListen      = 10 // TCP_LISTEN
	stateEstablished = 1  // TCP_ESTABLISHED
)

func listeningFromNetlink() (all []Socket, err error) {
	request := make([]byte, diagAllSize)
	request[0] = unix.AF_INET
	binary.NativeEndian.PutUint32(request[diagStatesOffset:], 1<<stateListen)
	err = sockDiag.query(diagAll, unix.NLM_F_DUMP, request, func(msg []byte) { all = append(all, parseSocket(msg)) })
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

// query sends a request and calls handle for each message of the response.
func (d *diagConn) query(msgType uint16, flags uint16, payload []byte, handle func([]byte)) error {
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
	request := make([]byte, unix.SizeofNlMsghdr, unix.SizeofNlMsghdr+diagAllSize)
	binary.NativeEndian.PutUint32(request, uint32(len(request)+len(payload)))
	binary.NativeEndian.PutUint16(request[4:], msgType)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|flags)
	binary.NativeEndian.PutUint32(request[8:], d.seq)
	if err := unix.Sendto(d.fd, append(request, payload...), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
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
			case len(m.Data) >= diagResponseSize:
				handle(m.Data)
				if flags&unix.NLM_F_DUMP == 0 {
					return nil
				}
			}
		}
	}
}

// parseSocket decodes an inet_diag_msg and its attributes.
func parseSocket(m []byte) Socket {
	s := Socket{
		Port: int(binary.BigEndian.Uint16(m[4:])), UID: int(binary.NativeEndian.Uint32(m[64:])), ID: uint64(binary.NativeEndian.Uint32(m[68:])),
	}
	if m[0] == unix.AF_INET {
		s.IP = netip.AddrFrom4([4]byte(m[8:12]))
		return s
	}
	s.IP = netip.AddrFrom16([16]byte(m[8:24]))
	for rest := m[diagResponseSize:]; len(rest) >= unix.SizeofRtAttr; {
		size := int(binary.NativeEndian.Uint16(rest))
		if size < unix.SizeofRtAttr || size > len(rest) {
			break
		}
		if binary.NativeEndian.Uint16(rest[2:]) == diagIPv6Only && size > unix.SizeofRtAttr {
			s.IPv6Only = rest[unix.SizeofRtAttr] != 0
		}
		rest = rest[min(len(rest), (size+3)&^3):]
	}
	return s
}

// listeningFromProc reads the kernel's tables. They do not say which sockets leave IPv4 out.
func listeningFromProc() (all []Socket, err error) {
	for _, file := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
		content, readErr := os.ReadFile(file)
		if readErr != nil {
			err = fmt.Errorf("reading what listens: %w", readErr)
			continue // without IPv6 there is only one
		}
		for line := range strings.Lines(string(content)) {
			fields := strings.Fields(line)
			if len(fields) < 10 || fields[3] != listenInText {
				continue
			}
			if s, ok := written(fields); ok {
				all = append(all, s)
			}
		}
	}
	if len(all) > 0 {
		err = nil
	}
	return all, err
}

func written(fields []string) (s Socket, ok bool) {
	address, port, _ := strings.Cut(fields[1], ":")
	number, err := strconv.ParseUint(port, 16, 16)
	ip := make([]byte, len(address)/2)
	for i := range len(ip) / 4 { // words as the machine has them
		word, wordErr := strconv.ParseUint(address[8*i:8*i+8], 16, 32)
		err = errors.Join(err, wordErr)
		binary.NativeEndian.PutUint32(ip[4*i:], uint32(word))
	}
	s.Port = int(number)
	s.IP, ok = netip.AddrFromSlice(ip)
	s.UID, _ = strconv.Atoi(fields[7])
	s.ID, _ = strconv.ParseUint(fields[9], 10, 64)
	return s, ok && err == nil
}

// HeldBy returns those of the sockets that any of the processes has open, except the sockets of build
// daemons.
func HeldBy(pids []int, sockets []Socket) (held []Socket) {
	for _, pid := range pids {
		for _, id := range socketInodes(strconv.Itoa(pid)) {
			i := slices.IndexFunc(sockets, func(s Socket) bool { return s.ID == id })
			if i >= 0 && !slices.Contains(held, sockets[i]) && !isBuildDaemon(commandLine(pid)) {
				held = append(held, sockets[i])
			}
		}
	}
	return held
}

// commandLine returns the arguments of a process, or nothing if it has ended.
func commandLine(pid int) string {
	content, _ := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
	return string(content)
}

func socketInodes(pid string) (ids []uint64) {
	dir := filepath.Join("/proc", pid, "fd")
	folder, err := os.Open(dir)
	if err != nil {
		return nil // gone, or not ours to see
	}
	defer folder.Close()
	names, _ := folder.Readdirnames(-1) //nolint:errcheck // it ends meanwhile
	for _, name := range names {
		target, err := os.Readlink(dir + "/" + name)
		if err != nil {
			continue // closed meanwhile
		}
		if inode, isSocket := strings.CutPrefix(target, "socket:["); isSocket {
			if id, err := strconv.ParseUint(strings.TrimSuffix(inode, "]"), 10, 64); err == nil {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// Owner is the pid and the name of a process that has a socket open; 0: none that this user may see.
func Owner(socket Socket) (pid int, name string) {
	folders, err := os.ReadDir("/proc")
	if err != nil {
		return 0, ""
	}
	for _, folder := range folders {
		if pid, err := strconv.Atoi(folder.Name()); err == nil && slices.Contains(socketInodes(folder.Name()), socket.ID) {
			comm, _ := os.ReadFile(filepath.Join("/proc", folder.Name(), "comm")) //nolint:errcheck // the pid alone is of use too
			return pid, strings.TrimSpace(string(comm))
		}
	}
	return 0, ""
}

// HasConnections says whether somebody is connected to a port of this machine.
func HasConnections(port int) bool {
	const established = "01"
	end := fmt.Sprintf(":%04X", port)
	for _, file := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
		content, err := os.ReadFile(file)
		if err != nil {
			continue // without IPv6 there is only one
		}
		for line := range strings.Lines(string(content)) {
			fields := strings.Fields(line) // number, local address, remote address, state …
			if len(fields) > 3 && fields[3] == established && strings.HasSuffix(fields[1], end) {
				return true
			}
		}
	}
	return false
}
