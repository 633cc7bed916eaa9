package dockeragent

import (
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

// sidecar describes a running service that is not a function, and has joined the namespaces of other containers. If
// one of those stops, the sidecar is killed or cut off from it, and no wake repairs that.
type sidecar struct {
	ownerIDs  [3]string // of its network, PID and IPC namespaces; empty for those that it has not joined
	startedAt time.Time
}

// asSidecar returns the zero value if the container is not a sidecar.
func (info *containerInfo) asSidecar() (s sidecar) {
	if info.compose.Kind != compose.Service || !info.compose.IsDirectClient || !info.hasProcess() {
		return sidecar{}
	}
	config := info.inspected.HostConfig
	for i, mode := range []string{string(config.NetworkMode), string(config.PidMode), string(config.IpcMode)} {
		if id, isJoined := strings.CutPrefix(mode, "container:"); isJoined {
			s.ownerIDs[i] = id
			s.startedAt = info.state.StartedAt
		}
	}
	return s
}

// sidecarReason names a sidecar that would break if w went to sleep, or returns "". The caller holds Driver.mu.
func (inv *inventory) sidecarReason(w *workload) string {
	var service string
	for _, s := range inv.services {
		for _, id := range s.sidecar.ownerIDs {
			owner := w.containers[id]
			if owner == nil || owner.pausesToSleep() || owner.spec.ReplicasMin > 0 {
				continue
			}
			if owner.hasProcess() && s.sidecar.startedAt.After(owner.state.StartedAt) { // or it is already cut off
				service = max(service, s.Service) // the same one each time
			}
		}
	}
	if service == "" {
		return ""
	}
	return "a stop would break the running service " + service + ", which has joined it with network_mode:, pid: or ipc:"
}

// clientReason names a running service that connects to w directly and would lose it to a sleep, or returns "". If w
// has an address at the edge, the service may be a proxy that calls it there. The caller holds Driver.mu.
func (deps *dependencies) clientReason(w *workload) string {
	primary := w.primaryContainer()
	if primary == nil || primary.unreachable != "" { // see noScaleDownReason
		return ""
	}
	spec := &primary.spec
	if len(spec.HostEntries()) > 0 || len(spec.Listen) > 0 || spec.Group != nil || spec.ReplicasMin > 0 {
		return ""
	}
	for _, service := range deps.dependentServices(w, true) {
		if !deps.deployments.IsOneShot(compose.Key{Project: w.project, Service: service}) { // its need has a time limit
			return "the running service " + service + " depends on it, and could not wake it because it is not a function"
		}
	}
	return ""
}

// isSidecarOf reports whether a service of w's project is a sidecar of w. The caller holds Driver.mu.
func (inv *inventory) isSidecarOf(w *workload, service string) bool {
	for _, s := range inv.services {
		hasJoined := slices.ContainsFunc(s.sidecar.ownerIDs[:], func(id string) bool { return w.containers[id] != nil })
		if s.Service == service && hasJoined {
			return true
		}
	}
	return false
}
