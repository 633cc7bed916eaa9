package kube

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/lease"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/secrets"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// Other packages find all but the first of these by type assertion, which would fail silently.
var (
	_ orchestrator.Orchestrator       = (*Driver)(nil)
	_ orchestrator.Diagnoser          = (*Driver)(nil)
	_ orchestrator.EnvironmentLister  = (*Driver)(nil)
	_ orchestrator.FollowerScaler     = (*Driver)(nil)
	_ orchestrator.Maintainer         = (*Driver)(nil)
	_ orchestrator.Meter              = (*Driver)(nil)
	_ orchestrator.NamespaceLister    = (*Driver)(nil)
	_ orchestrator.NamespacedRunner   = (*Driver)(nil)
	_ orchestrator.OutputReader       = (*Driver)(nil)
	_ orchestrator.PermissionReporter = (*Driver)(nil)
	_ orchestrator.Runner             = (*Driver)(nil)
	_ orchestrator.ServiceRouter      = (*Driver)(nil)

	_ interface{ ListCount() uint64 } = (*Driver)(nil) // for the metrics
)

// Namespace returns the namespace that this scaler runs in.
func (d *Driver) Namespace() string { return d.scope.Own }

// WatchedNamespaces returns the namespaces of the functions, or "*" for all.
func (d *Driver) WatchedNamespaces() []string {
	if d.scope.WatchesAll() {
		return []string{allNamespaces}
	}
	return d.scope.Watched
}

// ListCount returns the number of full listings requested from the API server so far.
func (d *Driver) ListCount() uint64 { return d.informers.ListCount() }

// MissingPermissions implements orchestrator.PermissionReporter.
func (d *Driver) MissingPermissions() []orchestrator.MissingPermission {
	return d.permissions.Missing()
}

// Elector returns an Elector for this process. identity must be unique among the scalers.
func (d *Driver) Elector(identity string) *lease.Elector {
	return lease.NewElector(d.leaseAPIClient, d.permissions, d.scope.Own, identity, d.log)
}

// Secrets returns the Secrets in the scaler's own namespace.
func (d *Driver) Secrets() *secrets.Store { return secrets.NewStore(d.leaseAPIClient, d.scope.Own) }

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

// ExplainMissingFunction implements orchestrator.Diagnoser.
func (d *Driver) ExplainMissingFunction(name string) (reason string) {
	d.view.withLatest(func(cluster *clusterCache) {
		reason = cmp.Or(cluster.unscalableWarning(name), cluster.explainFollower(name),
			cluster.routing.missingTargetWarning(name))
	})
	return reason
}

// Usage implements orchestrator.Meter. It reports resource requests rather than measurements, because they
// are the capacity that pods reserve and the informers have already cached them. Sleeping functions are
// included, and functions without requests are omitted.
func (d *Driver) Usage(context.Context) (orchestrator.Usage, error) {
	var usage orchestrator.Usage
	d.view.withLatest(func(cluster *clusterCache) { usage = cluster.usage() })
	return usage, nil
}

// Environments implements orchestrator.EnvironmentLister. It builds them only now, so that a burst of pods costs one
// walk of their namespace.
func (d *Driver) Environments() (all map[string]*orchestrator.Environment) {
	d.view.withLatest(func(cluster *clusterCache) { all = cluster.buildEnvironments() })
	return all
}

// UnassignedAddresses implements orchestrator.EnvironmentLister.
func (d *Driver) UnassignedAddresses() (known, released []string) {
	d.view.withLatest(func(cluster *clusterCache) {
		known = append(cluster.claims.NodeIPs(), cluster.unassignedPodIPs()...)
		released = cluster.releasedIPs()
	})
	return known, released
}

// UnassignedPods implements orchestrator.EnvironmentLister.
func (d *Driver) UnassignedPods() (ips []string) {
	d.view.withLatest(func(cluster *clusterCache) { ips = cluster.unassignedPodsOutside(d.scope.Own) })
	return ips
}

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

// WatchRuns implements orchestrator.Runner.
func (d *Driver) WatchRuns(ctx context.Context, sink orchestrator.RunSink) error {
	return d.jobs.WatchRuns(ctx, sink)
}

// StartRun implements orchestrator.Runner.
func (d *Driver) StartRun(ctx context.Context, request orchestrator.RunRequest) error {
	if d.fence.recordAndReportStale(request.Epoch) {
		return fmt.Errorf("start run %s: %w", request.Name, orchestrator.ErrStaleEpoch)
	}
	return d.jobs.StartRun(ctx, request)
}

// DeleteRun implements orchestrator.Runner. epoch is the fencing token of the leading scaler.
func (d *Driver) DeleteRun(ctx context.Context, name string, epoch uint64) error {
	if d.fence.recordAndReportStale(epoch) {
		return fmt.Errorf("drop run %s: %w", name, orchestrator.ErrStaleEpoch)
	}
	return d.jobs.DeleteRun(ctx, name)
}

// CopyRunOutput implements orchestrator.Runner.
func (d *Driver) CopyRunOutput(ctx context.Context, w io.Writer, name string, options logquery.Options) error {
	return d.jobs.CopyRunOutput(ctx, w, name, options)
}

// JobScope implements orchestrator.NamespacedRunner. only is empty for several or all namespaces.
func (d *Driver) JobScope() (own, only string) { return d.scope.Own, d.scope.Single() }
