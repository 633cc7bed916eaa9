package dockeragent

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"golang.org/x/sys/unix"
)

// minResolverAge is how long a new engine must have run before the agent relies on it to restart its container.
const minResolverAge = 2 * time.Second

var errSocketReplaced = errors.New("the Docker engine has restarted with a new socket; " +
	"exiting so that it restarts this container and mounts that socket")

// socketMonitor decides when the agent must exit to reach the engine again.
//
// With live-restore, the agent's container outlives the engine, and keeps the deleted socket mounted. Only a restart of
// the container mounts the new one. An exit while the engine is down would also end the calls to awake functions, so
// the agent waits for a sign of the new engine: the DNS resolver that it opens inside the container. The old engine's
// resolver is no such sign, because it outlasts the socket.
type socketMonitor struct {
	log *slog.Logger

	hasRestartPolicy bool
	oldResolverID    string // that of the engine that last responded
	resolverID       string
	resolverSince    time.Time
	hasWarned        bool
}

// recordConnected records the state of the agent's container while the engine responds.
func (m *socketMonitor) recordConnected(resolverID string, hasRestartPolicy bool) {
	*m = socketMonitor{log: m.log, hasRestartPolicy: hasRestartPolicy, oldResolverID: resolverID}
}

// recordFailure notes a failed attempt to reach the engine, and reports whether the agent should exit.
func (m *socketMonitor) recordFailure(now time.Time, isSocketDeleted bool, resolverID string) (shouldExit bool) {
	if resolverID != m.resolverID {
		m.resolverID = resolverID
		m.resolverSince = now
	}
	if !isSocketDeleted {
		return false
	}
	if !m.hasWarned && (!m.hasRestartPolicy || m.oldResolverID == "") {
		m.hasWarned = true
		m.log.Warn("Docker socket was deleted; restart this container when the engine runs again",
			"remedy", "to have that done automatically, give it restart: unless-stopped and a user-defined network")
	}
	isEngineBack := resolverID != "" && resolverID != m.oldResolverID && now.Sub(m.resolverSince) >= minResolverAge
	return isEngineBack && m.hasRestartPolicy
}

// restartsAfterFailure reports whether the engine would start c again if it exited with an error.
func restartsAfterFailure(c *container.InspectResponse) bool {
	policy := c.HostConfig.RestartPolicy
	hasRetryLeft := policy.MaximumRetryCount == 0 || c.RestartCount < policy.MaximumRetryCount
	return policy.IsAlways() || policy.IsUnlessStopped() || (policy.IsOnFailure() && hasRetryLeft)
}

// isDeletedSocket reports whether host, in the form of DOCKER_HOST, is a socket that only its bind mount keeps alive.
func isDeletedSocket(host string) bool {
	path, isSocket := strings.CutPrefix(host, "unix://")
	var info unix.Stat_t
	return isSocket && unix.Stat(path, &info) == nil && info.Nlink == 0
}

// readResolverID identifies the socket of Docker's DNS resolver in this container. It returns "" while the engine is
// down, and always on Docker's default bridge and on Podman.
func readResolverID() string {
	table, _ := os.ReadFile("/proc/net/udp") // absent outside Linux
	return findResolverID(string(table))
}

// findResolverID returns the port and inode of the socket that listens on 127.0.0.11, from the text of /proc/net/udp.
func findResolverID(table string) string {
	for line := range strings.Lines(table) {
		fields := strings.Fields(line) // slot, local address, remote address, …, inode
		if len(fields) > 9 && strings.HasPrefix(fields[1], "0B00007F:") && fields[2] == "00000000:0000" {
			return fields[1] + "/" + fields[9]
		}
	}
	return ""
}
