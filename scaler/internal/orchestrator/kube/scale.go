package kube

import (
	"context"
	"errors"
	"fmt"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
)

// maxScaleAttempts limits how often a scale request is sent when it conflicts with updates of the object's
// status.
const maxScaleAttempts = 5

// workloadScaler changes the replica counts of workloads. It has no state of its own, and needs no lock.
type workloadScaler struct {
	client        *apiclient.Client
	permissions   *apiclient.Permissions
	view          *clusterView
	deletionCosts *deletionCosts
	events        *events.Recorder
}

// scale sets a function's replica count. Kubernetes chooses which pods to delete, and the watch reports
// the result. For a Deployment, request.Victims, the pods that the scaler would prefer to lose, are passed as
// a hint if the scaler may patch pods. A StatefulSet always loses its highest ordinals.
func (s *workloadScaler) scale(
	ctx context.Context, request orchestrator.ScaleRequest,
) (orchestrator.ScaleResult, error) {
	if request.Replicas == 0 {
		if err := s.refreshIfAsleep(ctx, request.Function); err != nil {
			return orchestrator.ScaleResult{}, err
		}
	}
	return s.setReplicas(ctx, s.view.lookupFunction, request.Function, request.IfRevision, request.Victims, request.Reason,
		func(orchestrator.Workload, *workloadObject) int { return request.Replicas })
}

// refreshIfAsleep reads a function from the API server if the cache shows it at zero replicas. A request that
// changes nothing confirms that a member of an exclusive group is asleep, which a lagging watch cannot tell.
func (s *workloadScaler) refreshIfAsleep(ctx context.Context, function string) error {
	_, o, err := s.view.lookupFunction(function)
	if err != nil {
		return fmt.Errorf("scale %s: %w", function, err)
	}
	if o.replicas > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	current, err := s.fetchObject(ctx, o.workloadRef)
	if err != nil {
		return fmt.Errorf("read %s: %w", function, s.classifyScaleError(err, o))
	}
	s.view.cacheAndPublish(current)
	return nil
}

// wake starts a function that is asleep. A function with an autoscaler starts with at least the
// autoscaler's minimum, to which it would otherwise be raised about twelve seconds later.
func (s *workloadScaler) wake(
	ctx context.Context, function string, ifRevision orchestrator.Revision, replicasAtStart int,
) (orchestrator.ScaleResult, error) {
	return s.setReplicas(ctx, s.view.lookupFunction, function, ifRevision, nil,
		"it was called, or is needed by a schedule, a dependent or ReplicasMin", func(
			w orchestrator.Workload, o *workloadObject,
		) int {
			if o.replicas > 0 {
				return o.replicas
			}
			return max(replicasAtStart, w.AutoscalerMinReplicas, 1)
		})
}

// setReplicas scales the function or follower that lookup finds to the count that desiredReplicas returns, provided
// that ifRevision is empty or current. reason goes into the Event.
func (s *workloadScaler) setReplicas(
	ctx context.Context, lookup func(string) (orchestrator.Workload, *workloadObject, error),
	function string, ifRevision orchestrator.Revision, victims []string, reason string,
	desiredReplicas func(orchestrator.Workload, *workloadObject) int,
) (orchestrator.ScaleResult, error) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	for range maxScaleAttempts {
		w, o, err := lookup(function)
		if err != nil {
			return orchestrator.ScaleResult{}, fmt.Errorf("scale %s: %w", function, err)
		}
		if w.ExternallyManaged {
			return o.scaleState(), fmt.Errorf("scale %s: %w: %s", function, orchestrator.ErrRefused, w.ManagedBy)
		}
		replicas := desiredReplicas(w, o)
		if replicas == o.replicas {
			return o.scaleState(), nil
		}
		if ifRevision != "" && ifRevision != o.revision() {
			return o.scaleState(), fmt.Errorf("scale %s: %w",
				function, &orchestrator.ConflictError{Function: function, Current: o.scaleState()})
		}
		if replicas > 0 && replicas < o.replicas && s.view.mayPatchPods(o.namespace) {
			if err := s.deletionCosts.markVictims(ctx, o, victims); err != nil {
				return o.scaleState(), fmt.Errorf("scale %s: %w", function, err)
			}
		}
		resourceVersion, err := s.patchScale(ctx, o, replicas)
		switch {
		case err == nil:
			s.permissions.Clear(resourceName(o.kind)+"/scale", o.namespace)
			scaled := s.view.cacheScaleResult(o, replicas, resourceVersion)
			if replicas == 0 {
				s.view.rememberScaledToZero(o)
			}
			s.recordScaleEvent(o, replicas, reason)
			return scaled.scaleState(), nil
		case !apierrors.IsConflict(err):
			err = s.classifyScaleError(err, o)
			if replicas == 0 && errors.Is(err, orchestrator.ErrUnreachable) {
				s.view.rememberScaledToZero(o) // the request may have been applied
			}
			return o.scaleState(), fmt.Errorf("scale %s to %d: %w", function, replicas, err)
		}
		// The object's status or spec changed. Read it from the API server and decide again.
		current, err := s.fetchObject(ctx, o.workloadRef)
		if err != nil {
			return o.scaleState(), fmt.Errorf("read %s after a conflict: %w", function, s.classifyScaleError(err, o))
		}
		s.view.cacheAndPublish(current)
	}
	_, o, err := lookup(function)
	if err != nil {
		return orchestrator.ScaleResult{}, fmt.Errorf("scale %s: %w", function, err)
	}
	return o.scaleState(), fmt.Errorf("scale %s: %w: it changed %d times during the request",
		function, orchestrator.ErrRefused, maxScaleAttempts)
}

// patchScale sets the replicas of exactly this version of o, and returns the new resourceVersion. The body is
// written by hand, because a marshaled Scale omits a 0.
//
// Every change of replicas goes through patchScale, so this is where a scale-down is refused if it would make
// Kubernetes delete a StatefulSet's volumes, and a wake while an old pod may still use its volumes. The
// resourceVersion precondition ensures that the workload has not changed since these checks.
func (s *workloadScaler) patchScale(
	ctx context.Context, o *workloadObject, replicas int,
) (resourceVersion string, err error) {
	if reason := o.noScaleDownReason(); reason != "" && replicas < o.replicas {
		return "", fmt.Errorf("%w: %s", orchestrator.ErrRefused, reason)
	}
	if err := s.confirmOldPodsExited(ctx, o); err != nil {
		return "", err
	}
	body := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q},"spec":{"replicas":%d}}`, o.resourceVersion, replicas)
	var scale autoscalingv1.Scale
	err = s.client.Apps.Patch(types.MergePatchType).Namespace(o.namespace).Resource(resourceName(o.kind)).Name(
		o.name).SubResource("scale").
		Param("fieldManager", apiclient.UserAgent).Body(body).Do(ctx).Into(&scale)
	return scale.ResourceVersion, err
}

// fetchObject reads a workload from the API server, bypassing the cache.
func (s *workloadScaler) fetchObject(ctx context.Context, r workloadRef) (*workloadObject, error) {
	if r.kind == kindStatefulSet {
		var sts appsv1.StatefulSet
		if err := apiclient.Get(ctx, s.client.Apps, r.namespace, resourceName(r.kind), r.name, &sts); err != nil {
			return nil, err
		}
		return objectFromStatefulSet(&sts), nil
	}
	var workload appsv1.Deployment
	if err := apiclient.Get(ctx, s.client.Apps, r.namespace, resourceName(r.kind), r.name, &workload); err != nil {
		return nil, err
	}
	return objectFromDeployment(&workload), nil
}

// resourceName returns the API resource of a kind, such as "deployments".
func resourceName(kind string) string { return strings.ToLower(kind) + "s" }
