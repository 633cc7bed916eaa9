package kube

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

const (
	resourceSlices = "endpointslices"
	// minRoutingInterval is the minimum time between two passes over the slices, in which the watch usually
	// delivers the previous pass's writes.
	minRoutingInterval = 50 * time.Millisecond
	// routingPollInterval is the maximum time between two passes while any Service is routed.
	routingPollInterval = time.Second
	// refusedWriteDelay is the time until a write that the API server refused is repeated.
	refusedWriteDelay        = 5 * time.Second
	maxConcurrentSliceWrites = 16
)

// sliceFailure is the last failed write of a slice.
type sliceFailure struct {
	service objectName
	reason  string
	retryAt time.Time
	// deniedResource is set if the scaler lacks the permission for that resource.
	deniedResource string
}

// serviceRouter routes Services through the edges. It is safe for concurrent use.
type serviceRouter struct {
	ownNamespace string
	servicePorts function.PortRanges
	client       *apiclient.Client
	permissions  *apiclient.Permissions
	view         *clusterView
	log          *slog.Logger

	mu        sync.Mutex
	isLeading bool
	handover  *override.Handover           // see serviceState
	routed    []orchestrator.ServiceStatus // the result of the last pass
}

// setLeading records whether this scaler is the elected leader, and forgets the handover of an earlier term.
func (sr *serviceRouter) setLeading(leading bool) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	sr.isLeading = leading
	sr.handover = nil
}

// leadership reports whether this scaler leads, and if so returns the handover that it was given, or nil.
func (sr *serviceRouter) leadership() (isLeading bool, handover *override.Handover) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	if !sr.isLeading {
		return false, nil
	}
	return true, sr.handover
}

// run writes the EndpointSlices of the Services that name a function (ADR 62), until ctx is done. Every write is
// conditional on the version that it was planned from, so scalers cannot undo each other's newer writes.
func (sr *serviceRouter) run(
	ctx context.Context, readEdgePorts func() map[string]orchestrator.EdgePorts, edgePortsChanged <-chan struct{},
	reachesQueue func(context.Context) bool,
) {
	if len(sr.servicePorts) == 0 {
		return
	}
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { sr.probeEdgesWhileSilent(ctx, readEdgePorts, reachesQueue) })
	var allocator portAllocator
	var failures map[objectName]sliceFailure
	for notify.Sleep(ctx, minRoutingInterval) {
		plan, isIdle := sr.planRouting(&allocator, readEdgePorts())
		failures = sr.writeSlices(ctx, plan.writes, failures)
		sr.publishStatuses(plan, failures)
		var poll <-chan time.Time
		if !isIdle {
			poll = time.After(routingPollInterval)
		}
		select {
		case <-ctx.Done():
		case <-sr.view.routingChanged:
		case <-edgePortsChanged:
		case <-poll:
		}
	}
}

// planRouting plans the next writes, or none while the cache is stale. isIdle means that no Service is routed.
func (sr *serviceRouter) planRouting(
	allocator *portAllocator, reports map[string]orchestrator.EdgePorts,
) (plan slicePlan, isIdle bool) {
	sr.view.withCurrent(func(cluster *clusterCache) []workloadRef {
		routing := &cluster.routing
		isLeading, handover := sr.leadership()
		routing.handover = handover
		plan = cluster.planSlices(time.Now(), allocator, reports, isLeading)
		isIdle = len(routing.services)+len(routing.ownSlices) == 0
		return nil
	})
	return plan, isIdle
}

// writeSlices performs the writes that are not waiting for a retry, and returns the failures by slice.
func (sr *serviceRouter) writeSlices(
	ctx context.Context, writes []sliceWrite, previous map[objectName]sliceFailure,
) map[objectName]sliceFailure {
	errs := make([]error, len(writes))
	failures := map[objectName]sliceFailure{}
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentSliceWrites)
	for i, write := range writes {
		if failure := previous[write.name]; time.Now().Before(failure.retryAt) {
			failures[write.name] = failure
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			errs[i] = sr.writeSlice(ctx, write)
			<-slots
		})
	}
	wg.Wait()
	for i, err := range errs {
		// These errors mean that the cache is behind, and the watch will cause another pass.
		if err == nil || apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) ||
			ctx.Err() != nil {
			continue
		}
		name := writes[i].name
		failure := sr.describeFailure(writes[i], err)
		if failure.reason != previous[name].reason {
			sr.log.Warn("EndpointSlice not written", "namespace", name.namespace, "name", name.name, "err", err)
		}
		failures[name] = failure
	}
	sr.clearResolvedDenials(previous, failures)
	return failures
}

func (sr *serviceRouter) writeSlice(ctx context.Context, w sliceWrite) error {
	api := sr.client.Discovery
	var request *rest.Request
	switch {
	case w.leftovers != nil:
		return sr.deleteLeftovers(ctx, w.service, w.leftovers)
	case w.current == nil:
		request = api.Post().Body(w.desired)
	case w.desired == nil:
		return deleteIfUnchanged(ctx, api, resourceSlices, &w.current.ObjectMeta)
	default:
		updated := w.current.DeepCopy()
		maps.Copy(updated.Labels, w.desired.Labels)
		updated.OwnerReferences = w.desired.OwnerReferences
		updated.Ports = w.desired.Ports
		updated.Endpoints = w.desired.Endpoints
		request = api.Put().Name(w.name.name).Body(updated)
	}
	return request.Namespace(w.name.namespace).Resource(resourceSlices).Do(ctx).Error()
}

// describeFailure returns the reason and remedy for users, and when to try again.
func (sr *serviceRouter) describeFailure(w sliceWrite, err error) sliceFailure {
	failure := sliceFailure{service: w.service, reason: "updating its endpoints failed: " + err.Error()}
	if apiclient.IsForbidden(err) || apierrors.IsInvalid(err) {
		failure.retryAt = time.Now().Add(refusedWriteDelay)
	}
	switch namespace := w.name.namespace; {
	case isDeniedByRBAC(err, resourceSlices):
		failure.deniedResource = resourceSlices
		sr.permissions.ReportMissing(resourceSlices, discoveryv1.GroupName, namespace, "create, update, delete",
			"Services in this namespace are not routed through the edges")
		failure.reason = fmt.Sprintf("the scaler has no permission to write EndpointSlices in namespace %[1]s; "+
			"with Helm, add %[1]s to routedServices.namespaces or bind the ClusterRole slimfaas-services.%[2]s there; "+
			"with kustomize, run `kubectl create rolebinding "+
			"slimfaas-services -n %[1]s --clusterrole=slimfaas-services --serviceaccount=%[2]s:slimfaas-scaler`",
			namespace, sr.ownNamespace)
	case isDeniedByRBAC(err, resourceEndpoints):
		failure.deniedResource = resourceEndpoints
		sr.permissions.ReportMissing(resourceEndpoints, "", namespace, "get, delete",
			"functions stay awake after their Service has lost its selector")
		failure.reason = "the scaler has no permission to delete its old Endpoints, so its function stays awake; " +
			"apply the role slimfaas-services of this release"
	}
	return failure
}

// isDeniedByRBAC tells a missing permission from other causes of 403, such as a quota or an admission policy.
func isDeniedByRBAC(err error, resource string) bool {
	return apierrors.IsForbidden(err) && strings.Contains(err.Error(), " cannot ") &&
		strings.Contains(err.Error(), `resource "`+resource+`"`)
}

// clearResolvedDenials forgets the missing permissions that have been granted or are no longer needed, as in a
// namespace that was deleted.
func (sr *serviceRouter) clearResolvedDenials(previous, current map[objectName]sliceFailure) {
	type denial struct{ resource, namespace string }
	isStillDenied := map[denial]bool{}
	for name, failure := range current {
		isStillDenied[denial{failure.deniedResource, name.namespace}] = true
	}
	for name, failure := range previous {
		if !isStillDenied[denial{failure.deniedResource, name.namespace}] {
			sr.permissions.Clear(failure.deniedResource, name.namespace)
		}
	}
}
