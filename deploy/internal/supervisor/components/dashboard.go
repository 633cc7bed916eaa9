package components

import (
	"cmp"
	"fmt"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// dashboardPortOffset is the distance of the preferred dashboard port from the public port (Cluster.EntrypointPort), on
// which an edge accepts calls to functions.
const dashboardPortOffset = 10

// dashboardPortRequest returns the request for an edge's internal port, which serves the dashboard.
func dashboardPortRequest(c manifest.Cluster, edgeIndex int) ports.Request {
	request := ports.Request{
		Process:       edgeName(edgeIndex),
		Purpose:       "internal",
		PreferredPort: c.EntrypointPort + dashboardPortOffset + edgeIndex,
	}
	if c.PagePort > 0 {
		request.FixedPort = c.PagePort + edgeIndex
		request.PreferredPort = c.PagePort + edgeIndex
	}
	return request
}

// publishedPorts returns the value of EDGE_PUBLISHED_PORTS for the named edge process. That setting maps the
// ports that users connect to onto those that the edge listens on. They can differ for a container, but are
// the same here.
func (p launchPlan) publishedPorts(edge string) string {
	return fmt.Sprintf("%[1]d:%[1]d,%[2]d:%[2]d", p.ports[edge]["public"], p.ports[edge]["internal"])
}

// reportDashboardPortFallback tells the user, in the log and in the returned note for `slimfaas up`, if the dashboard
// did not get its preferred port.
func (s *Set) reportDashboardPortFallback() []string {
	preferred, actual := dashboardPortRequest(s.plan.cluster, 0).PreferredPort, s.plan.ports[edgeName(0)]["internal"]
	if preferred == actual {
		return nil
	}
	holder := cmp.Or(ports.DescribeListener(preferred), "something else")
	s.opts.Log.Info("dashboard is not on its usual port", "port", actual, "usual", preferred, "taken_by", holder)
	return []string{fmt.Sprintf("the dashboard is on port %d, because %s is using port %d", actual, holder, preferred)}
}
