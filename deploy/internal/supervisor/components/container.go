package components

import (
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// containerDrainTimeout is the time that requests and async deliveries share when the single container stops,
// unless EDGE_DRAIN is set. Docker kills a container after ten seconds, and by then the scalers must have exited and
// the containers that were cloned as extra replicas must be removed.
const containerDrainTimeout = 6 * time.Second

// containerPorts returns the ports of the single container, which runs one edge, one queue node and one scaler
// (which decides how many replicas run). Each program keeps the ports that it has in a container of its own
// (docs/operations/docker.md), except that the admin ports are consecutive.
//
// The "bus" port is for clients of the message bus, and "routes" is for the bus's connections between queue nodes.
func containerPorts(publicPort int) []ports.Request {
	return []ports.Request{
		{Process: edgeName(0), Purpose: "public", FixedPort: publicPort},
		{Process: edgeName(0), Purpose: "internal", FixedPort: 5001},
		{Process: edgeName(0), Purpose: "websocket", FixedPort: 5003},
		{Process: edgeName(0), Purpose: "admin", FixedPort: 9090},
		{Process: queueName(0), Purpose: "raft", FixedPort: 3262},
		{Process: queueName(0), Purpose: "api", FixedPort: 3263},
		{Process: queueName(0), Purpose: "bus", FixedPort: 4222},
		{Process: queueName(0), Purpose: "routes", FixedPort: 6222},
		{Process: queueName(0), Purpose: "admin", FixedPort: 9091},
		{Process: scalerName(0), Purpose: "api", FixedPort: 3264},
		{Process: scalerName(0), Purpose: "admin", FixedPort: 9092},
	}
}

// edgeGracePeriod returns the time between SIGTERM and SIGKILL of an edge. If EDGE_DRAIN is set, it covers both
// phases of the drain.
func (p launchPlan) edgeGracePeriod() time.Duration {
	if p.dockerDriverDir == "" {
		drainTime := max(defaultEdgeGracePeriod, 2*p.durationSetting("EDGE_DRAIN")+time.Second)
		return p.durationSetting("EDGE_DRAIN_DELAY") + drainTime
	}
	drainTimeout, ok := userinput.Duration(p.environ["EDGE_DRAIN"], time.Second)
	if !ok { // unset, or invalid and reported by the edge
		return containerDrainTimeout + time.Second
	}
	return 2*drainTimeout + time.Second
}

// durationSetting returns a component's setting. It is 0 if that is unset, or invalid and reported by the component.
func (p launchPlan) durationSetting(name string) time.Duration {
	if value, ok := userinput.Duration(p.environ[name], time.Second); ok {
		return value
	}
	return 0
}
