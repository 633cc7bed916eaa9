package app

import (
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/demand"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxReportedServices keeps a status within wire.MaxBusMessage.
const maxReportedServices = 20

// serviceProblems returns the first routed Services that have a problem.
func (a *App) serviceProblems() (problems []*wire.RoutedService) {
	router, ok := a.Orchestrator.(orchestrator.ServiceRouter)
	if !ok {
		return nil
	}
	for _, service := range slices.Concat(router.RoutedServices(), router.ServicesWithSelector()) {
		if service.Problem != "" && len(problems) < maxReportedServices {
			problems = append(problems, publisher.BuildService(service))
		}
	}
	return problems
}

// routeServices keeps Kubernetes Services pointed at the edges until ctx is done. It does nothing on other
// platforms.
func (a *App) routeServices(ctx context.Context) error {
	if router, ok := a.Orchestrator.(orchestrator.ServiceRouter); ok {
		router.RouteServices(ctx, a.readEdgePorts, a.edgePortsChanged, a.reachesQueue)
	}
	return nil
}

// reachesQueue reports whether a queue node responds that has a leader, and is thus on the majority's side.
func (a *App) reachesQueue(ctx context.Context) bool {
	cluster, err := a.queue.Cluster(ctx)
	return err == nil && cluster.GetLeader() != ""
}

// readEdgePorts returns the open ports of each edge, by name. It omits edges that have been silent for too long
// or have not reported their ports yet. Of several incarnations of one edge, the last to report counts.
func (a *App) readEdgePorts() map[string]orchestrator.EdgePorts {
	latest := map[string]demand.EdgeListeners{}
	for _, edge := range a.edgeLoads.Listeners() {
		if edge.ReceivedAt.After(latest[edge.Edge.Name].ReceivedAt) {
			latest[edge.Edge.Name] = edge
		}
	}
	ports := map[string]orchestrator.EdgePorts{}
	for name, edge := range latest {
		if time.Since(edge.ReportedAt) < demand.MaxReportAge {
			ports[name] = orchestrator.EdgePorts{Open: edge.Report.GetOpen(), ReportedAt: edge.ReportedAt}
		}
	}
	return ports
}
