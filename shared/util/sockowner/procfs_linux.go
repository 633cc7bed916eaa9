package sockowner

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
)

// readTCPTables returns the IPv4 and IPv6 sockets from /proc/net, in any state. If one table cannot be read, as on a
// machine without IPv6, it returns the other one together with the error.
func readTCPTables() (all procfs.NetTCP, err error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	//nolint:staticcheck // deprecated in favor of netlink, which not every kernel offers
	for _, read := range []func() (procfs.NetTCP, error){fs.NetTCP, fs.NetTCP6} {
		table, readErr := read()
		if readErr != nil {
			err = readErr
		}
		all = append(all, table...)
	}
	return all, err
}

// listListenersFromProc returns the listening sockets from /proc/net. These tables do not reveal Socket.IPv6Only.
func listListenersFromProc() (all []Socket, err error) {
	table, err := readTCPTables()
	for _, row := range table {
		if ip, ok := netip.AddrFromSlice(row.LocalAddr); ok && row.St == stateListen {
			all = append(all, Socket{ID: row.Inode, IP: ip, Port: int(row.LocalPort), UID: int(row.UID)})
		}
	}
	if len(all) == 0 && err != nil {
		return nil, fmt.Errorf("listing sockets: %w", err)
	}
	return all, nil
}

// findInodeInProc returns the inode of the client's socket from /proc/net, or 0.
func findInodeInProc(c Conn) uint64 {
	table, _ := readTCPTables() // there is none for IPv6 if that is turned off
	for _, row := range table {
		local, _ := netip.AddrFromSlice(row.LocalAddr)
		peer, _ := netip.AddrFromSlice(row.RemAddr)
		listed := Conn{
			Client: netip.AddrPortFrom(local, uint16(row.LocalPort)),
			Server: netip.AddrPortFrom(peer, uint16(row.RemPort)),
		}
		if row.Inode != 0 && listed.normalized() == c { // no process has the socket of a closed connection
			return row.Inode
		}
	}
	return 0
}

// HasConnections reports whether a local TCP port has an established connection.
func HasConnections(port int) bool {
	table, _ := readTCPTables() // a missing table has no connections
	for _, row := range table {
		if row.St == stateEstablished && int(row.LocalPort) == port {
			return true
		}
	}
	return false
}

// PeerPorts returns the port at the other end of each TCP connection that the processes have over loopback.
func PeerPorts(pids []int) (peerPorts []int) {
	table, _ := readTCPTables() // a missing table has no connections
	var connections []Socket
	for _, row := range table {
		if row.St == stateEstablished && row.RemAddr.IsLoopback() {
			connections = append(connections, Socket{ID: row.Inode, Port: int(row.RemPort)})
		}
	}
	for _, connection := range SocketsHeldBy(pids, connections) {
		peerPorts = append(peerPorts, connection.Port)
	}
	return peerPorts
}

// ListensOnUnixSocket reports whether any of the processes listens on a Unix socket.
func ListensOnUnixSocket(pids []int) bool {
	const flagListening = 1 << 16 // __SO_ACCEPTCON
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return false
	}
	table, err := fs.NetUNIX()
	if err != nil {
		return false
	}
	var listeners []Socket
	for _, row := range table.Rows {
		if row.Flags&flagListening != 0 {
			listeners = append(listeners, Socket{ID: row.Inode})
		}
	}
	return len(SocketsHeldBy(pids, listeners)) > 0
}

// SocketsHeldBy returns those of the sockets that any of the processes has open, except the sockets of build
// daemons such as Gradle's.
func SocketsHeldBy(pids []int, sockets []Socket) (held []Socket) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil
	}
	for _, pid := range pids {
		proc, err := fs.Proc(pid)
		if err != nil {
			continue // the process has exited
		}
		for _, inode := range socketInodes(proc) {
			i := slices.IndexFunc(sockets, func(s Socket) bool { return s.ID == inode })
			if i >= 0 && !slices.Contains(held, sockets[i]) && !isBuildDaemon(commandLine(proc)) {
				held = append(held, sockets[i])
			}
		}
	}
	return held
}

// FindOwner returns the pid and name of a process that has the socket open. The pid is 0 if no such process is visible
// to this user.
func FindOwner(socket Socket) (pid int, name string) {
	procs, err := procfs.AllProcs()
	if err != nil {
		return 0, ""
	}
	for _, proc := range procs {
		if slices.Contains(socketInodes(proc), socket.ID) {
			comm, _ := proc.Comm() // the pid is useful even without a name
			return proc.PID, comm
		}
	}
	return 0, ""
}

// ListChildren returns the children of a process, or false if it has exited or the kernel does not list them. It parses
// /proc/PID/task/TID/children itself, because procfs does not expose that file.
func ListChildren(pid int) (pids []int, ok bool) {
	dir := "/proc/" + strconv.Itoa(pid) + "/task/"
	threads, _ := os.ReadDir(dir) // none if the process has exited
	for _, thread := range threads {
		// The kernel can skip a child if another one exits meanwhile, so a list that is not empty is read twice.
		for range 2 {
			content, err := os.ReadFile(dir + thread.Name() + "/children")
			ok = ok || err == nil
			if len(content) == 0 {
				break
			}
			for field := range strings.FieldsSeq(string(content)) {
				if child, err := strconv.Atoi(field); err == nil {
					pids = append(pids, child)
				}
			}
		}
	}
	slices.Sort(pids)
	return slices.Compact(pids), ok
}

// commandLine returns the arguments of a process, or "" if it has exited.
func commandLine(proc procfs.Proc) string {
	args, _ := proc.CmdLine()
	return strings.Join(args, " ")
}

// socketInodes returns the inodes of the sockets that a process has open. It returns nil if the process has exited
// or belongs to another user.
func socketInodes(proc procfs.Proc) (inodes []uint64) {
	targets, err := proc.FileDescriptorTargets()
	if err != nil {
		return nil
	}
	for _, target := range targets {
		if number, isSocket := strings.CutPrefix(target, "socket:["); isSocket {
			if inode, err := strconv.ParseUint(strings.TrimSuffix(number, "]"), 10, 64); err == nil {
				inodes = append(inodes, inode)
			}
		}
	}
	return inodes
}
