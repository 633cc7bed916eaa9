package kube

import (
	"context"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

var _ orchestrator.ServiceRouter = (*Driver)(nil)

// RouteServices implements orchestrator.ServiceRouter.
func (d *Driver) RouteServices(
	ctx context.Context, readEdgePorts func() map[string]orchestrator.EdgePorts, edgePortsChanged <-chan struct{},
	reachesQueue func(context.Context) bool,
) {
	d.router.run(ctx, readEdgePorts, edgePortsChanged, reachesQueue)
}

// SetHandover implements orchestrator.ServiceRouter.
func (d *Driver) SetHandover(handover override.Handover) { d.router.setHandover(handover) }

// RoutedServices implements orchestrator.ServiceRouter.
func (d *Driver) RoutedServices() []orchestrator.ServiceStatus { return d.router.routedServices() }

// ServicesWithSelector implements orchestrator.ServiceRouter.
func (d *Driver) ServicesWithSelector() (list []orchestrator.ServiceStatus) {
	d.view.withLatest(func(cluster *clusterCache) { list = cluster.routing.listWithSelector() })
	return list
}
