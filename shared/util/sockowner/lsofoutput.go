package sockowner

import (
	"fmt"
	"hash/fnv"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// lsofProcess is a process that lsof has listed. Only the fields that were asked for are set.
type lsofProcess struct {
	pid   int
	uid   int // this program's, if lsof has not reported it
	links processLinks
	files []lsofFile
}

// lsofFile is an open file or socket.
type lsofFile struct {
	isIPv6        bool
	kernelAddress string // the address of a socket in the kernel
	name          string // a path, a listener's host:port, or a connection, written as local->peer
}

// parseLsof parses the output of lsof -F. The first letter of each line names a field: 'p' starts a process, and 'u',
// 'g' and 'R' are its user, group and parent; 'f' starts one of its file descriptors, 't' is the address family, 'd'
// the address in the kernel, and 'n', which comes last, the name.
func parseLsof(out []byte) (processes []lsofProcess) {
	process := &lsofProcess{} // takes any lines before the first process
	var file lsofFile
	for line := range strings.Lines(string(out)) {
		text := strings.TrimSpace(line[1:])
		number, _ := strconv.Atoi(text) // most fields are not numbers
		switch line[0] {
		case 'p':
			processes = append(processes, lsofProcess{pid: number, uid: os.Getuid()})
			process = &processes[len(processes)-1]
		case 'u':
			process.uid = number
		case 'g':
			process.links.group = number
		case 'R':
			process.links.parent = number
		case 'f':
			file = lsofFile{}
		case 't':
			file.isIPv6 = text == "IPv6"
		case 'd':
			file.kernelAddress = text
		case 'n':
			file.name = text
			process.files = append(process.files, file)
		}
	}
	return processes
}

// conn returns the file's connection, with the local end as its client, or false if the file is no connection.
func (f lsofFile) conn() (Conn, bool) {
	localText, peerText, _ := strings.Cut(f.name, "->")
	local, localErr := netip.ParseAddrPort(localText)
	peer, peerErr := netip.ParseAddrPort(peerText)
	return Conn{Client: local, Server: peer}.normalized(), localErr == nil && peerErr == nil
}

// listenersAmong returns the sockets of processes for which lsof has listed only listeners.
func listenersAmong(processes []lsofProcess) (all []Socket) {
	for _, process := range processes {
		for _, file := range process.files {
			host, port, ok := strings.CutLast(file.name, ":")
			if !ok {
				continue
			}
			socket := Socket{
				IP:  netip.IPv4Unspecified(),
				UID: process.uid,
				PID: process.pid,
			}
			socket.Port, _ = strconv.Atoi(port)
			if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
				socket.IP = ip
			} else if file.isIPv6 {
				socket.IP = netip.IPv6Unspecified()
			}
			// lsof reports no inode for a socket, so the ID is a hash of what identifies it.
			h := fnv.New64a()
			_, _ = fmt.Fprint(h, file.kernelAddress, file.name, socket.IP) // never fails
			socket.ID = h.Sum64()
			all = append(all, socket)
		}
	}
	return all
}

// peerPortsAmong returns the ports of the peers on loopback of the processes with the given IDs.
func peerPortsAmong(processes []lsofProcess, pids []int) (peerPorts []int) {
	for _, process := range processes {
		if !slices.Contains(pids, process.pid) {
			continue
		}
		for _, file := range process.files {
			if c, ok := file.conn(); ok && c.Server.Addr().IsLoopback() {
				peerPorts = append(peerPorts, int(c.Server.Port()))
			}
		}
	}
	return peerPorts
}
