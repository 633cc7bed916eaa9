package supervisor

import (
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// containerDrain is how long calls under way, and then deliveries, may go on when the container is told to end, unless EDGE_DRAIN says
// otherwise. The engine kills a container after ten seconds, and by then the scalers have to be gone and clones removed.
const containerDrain = 2 * time.Second

// containerPorts are those of the programs in the all-in-one container: what they have in a container of their own (docs/compose.md), and the
// next ones where all would have the same.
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
func (p plan) edgeGrace() time.Duration {
	if p.dockerDir == "" {
		return edgeGrace
	}
	drain, err := time.ParseDuration(p.caller["EDGE_DRAIN"])
	if err != nil { // not set, or the edge says what is wrong with it
		drain = containerDrain
	}
	return 2*drain + time.Second
}
