package supervisor

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// dashboardPortOffset is the distance of the preferred dashboard port from the public port.
const dashboardPortOffset = 10

// dashboardPortRequest returns the port request for an edge's internal listener, which serves the dashboard.
func dashboardPortRequest(c manifest.Cluster, edge int) ports.Request {
	request := ports.Request{
		Process: edgeName(edge), Use: "internal", Preferred: c.EntrypointPort + dashboardPortOffset + edge,
	}
	if c.PagePort > 0 {
		request.Fixed, request.Preferred = c.PagePort+edge, c.PagePort+edge
	}
	return request
}

// publishedPorts returns the value of EDGE_PUBLISHED_PORTS: users reach the edge on the same ports that it
// listens on.
func (p launchPlan) publishedPorts(edge string) string {
	return fmt.Sprintf("%[1]d:%[1]d,%[2]d:%[2]d", p.ports[edge]["public"], p.ports[edge]["internal"])
}

// noteDashboardPort logs the dashboard's port and adds a note for clients, if it is not the preferred port.
func (s *stack) noteDashboardPort() {
	preferred, actual := dashboardPortRequest(s.plan.cluster, 0).Preferred, s.plan.ports[edgeName(0)]["internal"]
	if preferred == actual {
		return
	}
	holder := cmp.Or(ports.DescribeListener(preferred), "something else")
	s.opts.Log.Info("dashboard is not on its usual port", "port", actual, "usual", preferred, "taken_by", holder)
	s.notes = append(s.notes, fmt.Sprintf("the live page has port %d, because %s has port %d", actual, holder, preferred))
}

// forwardLegacyPorts forwards the ports that the internal listeners had under an earlier release, until ctx
// is done. Users have them in bookmarks and scripts. Old and new ports listen only on 127.0.0.1, so the same
// callers can reach them.
func (s *stack) forwardLegacyPorts(ctx context.Context, work *sync.WaitGroup) {
	for i := range s.plan.cluster.Edges {
		port := s.plan.ports[edgeName(i)][ports.LegacyUse("internal")]
		if port == 0 {
			continue
		}
		listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
		if err != nil {
			s.opts.Log.Warn("cannot forward the dashboard's legacy port", "err", err)
			continue
		}
		forwarder := &portForwarder{listener: listener, target: s.plan.address(edgeName(i), "internal")}
		work.Go(func() { forwarder.run(ctx, s.opts.Log) })
	}
}
