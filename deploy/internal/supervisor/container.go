package supervisor

import (
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// containerDrain is the default for EDGE_DRAIN in the all-in-one container. At shutdown the edge gives this
// much time to running calls, and then again to deliveries. Docker kills a container after ten seconds, and
// by then the scalers must have exited and the cloned containers must be removed.
const containerDrain = 2 * time.Second

// containerPorts returns the ports of the all-in-one container. Each program keeps the ports that it has in a
// container of its own (docs/compose.md), except that the admin ports are consecutive.
func containerPorts(public int) []ports.Request {
	return []ports.Request{
		{Process: edgeName(0), Use: "public", Fixed: public},
		{Process: edgeName(0), Use: "internal", Fixed: 5001},
		{Process: edgeName(0), Use: "websocket", Fixed: 5003},
		{Process: edgeName(0), Use: "admin", Fixed: 9090},
		{Process: queueName(0), Use: "raft", Fixed: 3262},
		{Process: queueName(0), Use: "api", Fixed: 3263},
		{Process: queueName(0), Use: "bus", Fixed: 4222},
		{Process: queueName(0), Use: "routes", Fixed: 6222},
		{Process: queueName(0), Use: "admin", Fixed: 9091},
		{Process: scalerName(0), Use: "api", Fixed: 3264},
		{Process: scalerName(0), Use: "admin", Fixed: 9092},
	}
}

// edgeGrace is the time between SIGTERM and SIGKILL of an edge.
func (p launchPlan) edgeGrace() time.Duration {
	if p.dockerDir == "" {
		return edgeGrace
	}
	drain, err := time.ParseDuration(p.environ["EDGE_DRAIN"])
	if err != nil { // unset, or invalid and reported by the edge
		drain = containerDrain
	}
	return 2*drain + time.Second
}
