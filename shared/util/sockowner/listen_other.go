//go:build !linux

package sockowner

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// lsof runs every query of this file, so that one stall suspends them all.
var lsof = lsofRunner{program: "lsof", timeout: 3 * time.Second, retryDelay: 15 * time.Second}

// ListListeners returns the listening sockets that this user can see, as reported by lsof.
func ListListeners() ([]Socket, error) {
	out, err := lsof.run("-iTCP", "-sTCP:LISTEN", "-FpuLftdn")
	if err != nil {
		return nil, fmt.Errorf("listing sockets: %w", err)
	}
	return listenersAmong(parseLsof(out)), nil
}

// MayBeListening always returns true, because macOS has no check that is cheaper than ListListeners.
func MayBeListening(int) bool { return true }

// SocketsHeldBy returns those of the sockets that any of the processes has open, except the sockets of build
// daemons such as Gradle's, which would be mistaken for the application's.
func SocketsHeldBy(pids []int, sockets []Socket) (held []Socket) {
	for _, s := range sockets {
		if slices.Contains(pids, s.PID) && !slices.ContainsFunc(held, func(h Socket) bool { return h.ID == s.ID }) &&
			!isBuildDaemon(commandLine(s.PID)) {
			held = append(held, s)
		}
	}
	return held
}

// commandLine returns the arguments of a process, or "" if it has exited.
func commandLine(pid int) string {
	//nolint:errcheck // ps fails if the process has exited, and the result is then empty
	out, _ := exec.Command("ps", "-ww", "-o", "command=", "-p", strconv.Itoa(pid)).Output()
	return string(out)
}

// FindOwner returns the pid and name of a process that has the socket open.
func FindOwner(socket Socket) (pid int, name string) {
	//nolint:errcheck // the name is optional
	out, _ := exec.Command("ps", "-o", "comm=", "-p", strconv.Itoa(socket.PID)).Output()
	return socket.PID, strings.TrimSpace(string(out))
}

// PeerPorts returns the port at the other end of each TCP connection that the processes have over loopback.
func PeerPorts(pids []int) []int {
	out, _ := lsof.run("-iTCP", "-sTCP:ESTABLISHED", "-Fpn") // after an error, none is known
	return peerPortsAmong(parseLsof(out), pids)
}

// ListensOnUnixSocket always returns false, because only Linux is asked for the state of Unix sockets.
func ListensOnUnixSocket([]int) bool { return false }

// UnixConnections always returns none, for the same reason.
func UnixConnections([]int) (accepted, opened []uint64) { return nil, nil }

// HasConnections reports whether a local TCP port has an established connection. While lsof is stalled it
// assumes so, because callers would otherwise stop a replica that may be serving a request.
func HasConnections(port int) bool {
	out, err := lsof.run("-iTCP:"+strconv.Itoa(port), "-sTCP:ESTABLISHED", "-Fp")
	return errors.Is(err, errLsofStalled) || len(out) > 0
}
