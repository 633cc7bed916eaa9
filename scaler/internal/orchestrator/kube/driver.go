package kube

import (
	"context"
	"fmt"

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

// Scale implements orchestrator.Orchestrator.
func (d *Driver) Scale(ctx context.Context, request orchestrator.ScaleRequest) (orchestrator.ScaleResult, error) {
	if d.fence.recordAndReportStale(request.Epoch) {
		return orchestrator.ScaleResult{}, fmt.Errorf("scale %s: %w", request.Function, orchestrator.ErrStaleEpoch)
	}
	return d.scaler.scale(ctx, request)
}

// Wake implements orchestrator.Orchestrator.
func (d *Driver) Wake(
	ctx context.Context, function string, ifRevision orchestrator.Revision, replicasAtStart int,
) (orchestrator.ScaleResult, error) {
	return d.scaler.wake(ctx, function, ifRevision, replicasAtStart)
}

var _ orchestrator.Maintainer = (*Driver)(nil)

// Maintain implements orchestrator.Maintainer. This scaler counts as the leader while it runs.
func (d *Driver) Maintain(ctx context.Context, mustStayAtZero func(name, namespace string) bool) {
	d.setLeading(true)
	defer d.setLeading(false)
	d.maintainer.run(ctx, mustStayAtZero)
}

// setLeading tells the parts whether this scaler is the elected leader.
func (d *Driver) setLeading(leading bool) {
	d.router.setLeading(leading)
	d.view.setLeading(leading)
}
