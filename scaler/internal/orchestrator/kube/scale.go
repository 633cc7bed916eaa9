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
)

// maxScaleAttempts limits how often a scale request is sent when it conflicts with updates of the object's
// status.
const maxScaleAttempts = 5

// Scale implements orchestrator.Orchestrator. Kubernetes chooses which pods to delete, and the watch reports
// the result. For a Deployment, the victims are passed as a hint if the scaler has the permission. A
// StatefulSet always loses its highest ordinals.
func (d *Driver) Scale(ctx context.Context, request orchestrator.Request) (orchestrator.Scaled, error) {
	if d.checkStaleEpoch(request.Epoch) {
		return orchestrator.Scaled{}, fmt.Errorf("scale %s: %w", request.Function, orchestrator.ErrStaleEpoch)
	}
	return d.setReplicas(ctx, request.Function, request.IfRevision, request.Victims, request.Reason, func(
		orchestrator.Workload, *object,
	) int {
		return request.Replicas
	})
}

// checkStaleEpoch reports whether this driver has seen a higher epoch, and records epoch if it is the highest
// so far.
func (d *Driver) checkStaleEpoch(epoch uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	stale := epoch < d.epoch
	d.epoch = max(d.epoch, epoch)
	return stale
}

// Wake implements orchestrator.Orchestrator. A function with an autoscaler starts with at least the
// autoscaler's minimum, to which it would otherwise be raised about twelve seconds later.
func (d *Driver) Wake(
	ctx context.Context, function string, ifRevision orchestrator.Revision, replicasAtStart int,
) (orchestrator.Scaled, error) {
	return d.setReplicas(ctx, function, ifRevision, nil,
		"it was called, or is needed by a schedule, a dependent or ReplicasMin", func(
			w orchestrator.Workload, o *object,
		) int {
			if o.replicas > 0 {
				return o.replicas
			}
			return max(replicasAtStart, w.AutoscalerMin, 1)
		})
}

// lookupFunction returns the function's workload and object from the view.
func (d *Driver) lookupFunction(function string) (w orchestrator.Workload, o *object, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.view == nil {
		return w, nil, fmt.Errorf("%w: nothing is listed yet", orchestrator.ErrUnreachable)
	}
	o = d.view.findFunction(function)
	if o == nil {
		return w, nil, orchestrator.ErrNotFound
	}
	w, _ = d.view.buildWorkload(o.ref)
	return w, o, nil
}

// setReplicas scales a function to the count that target returns, provided that ifRevision matches. reason
// goes into the Event.
func (d *Driver) setReplicas(
	ctx context.Context, function string, ifRevision orchestrator.Revision, victims []string, reason string, target func(
		orchestrator.Workload, *object,
	) int,
) (orchestrator.Scaled, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for range maxScaleAttempts {
		w, o, err := d.lookupFunction(function)
		if err != nil {
			return orchestrator.Scaled{}, fmt.Errorf("scale %s: %w", function, err)
		}
		if w.Fixed {
			return o.scaleState(), fmt.Errorf("scale %s: %w: %s", function, orchestrator.ErrRefused, w.FixedBy)
		}
		replicas := target(w, o)
		if replicas == o.replicas {
			return o.scaleState(), nil
		}
		if ifRevision != "" && ifRevision != o.revision() {
			return o.scaleState(), fmt.Errorf("scale %s: %w",
				function, &orchestrator.Conflict{Function: function, Current: o.scaleState()})
		}
		if replicas > 0 && replicas < o.replicas {
			d.markVictims(ctx, o, victims)
		}
		resourceVersion, err := d.patchScale(ctx, o, replicas)
		switch {
		case err == nil:
			after := d.applyScaleToView(o, replicas, resourceVersion)
			if replicas == 0 {
				d.recordSleep(o)
			}
			d.recordScaleEvent(o, replicas, reason)
			return after.scaleState(), nil
		case !apierrors.IsConflict(err):
			err = d.classifyScaleError(err, o)
			if replicas == 0 && errors.Is(err, orchestrator.ErrUnreachable) {
				d.recordSleep(o) // the request may have been applied
			}
			return o.scaleState(), fmt.Errorf("scale %s to %d: %w", function, replicas, err)
		}
		// The object's status or spec changed. Read it from the API server and decide again.
		current, err := d.fetchObject(ctx, o.ref)
		if err != nil {
			return o.scaleState(), fmt.Errorf("read %s after a conflict: %w", function, d.classifyScaleError(err, o))
		}
		d.applyToView(current)
	}
	_, o, err := d.lookupFunction(function)
	if err != nil {
		return orchestrator.Scaled{}, fmt.Errorf("scale %s: %w", function, err)
	}
	return o.scaleState(), fmt.Errorf("scale %s: %w: it changed %d times meanwhile",
		function, orchestrator.ErrRefused, maxScaleAttempts)
}

// patchScale sets the replicas of exactly this version of o, and returns the new resourceVersion. The body is
// written by hand, because a marshaled Scale omits a 0.
//
// Every change of replicas goes through patchScale, so this is where volumes are protected. The
// resourceVersion precondition ensures that the retention policy checked here is still the current one.
func (d *Driver) patchScale(ctx context.Context, o *object, replicas int) (resourceVersion string, err error) {
	if why := o.noScaleDownReason(); why != "" && replicas < o.replicas {
		return "", fmt.Errorf("%w: %s", orchestrator.ErrRefused, why)
	}
	body := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q},"spec":{"replicas":%d}}`, o.resourceVersion, replicas)
	var after autoscalingv1.Scale
	err = d.client.apps.Patch(types.MergePatchType).Namespace(o.namespace).Resource(resourceName(o.kind)).Name(
		o.name).SubResource("scale").
		Param("fieldManager", userAgent).Body(body).Do(ctx).Into(&after)
	return after.ResourceVersion, err
}

// fetchObject reads a workload from the API server, bypassing the view.
func (d *Driver) fetchObject(ctx context.Context, r ref) (*object, error) {
	if r.kind == statefulSet {
		var set appsv1.StatefulSet
		if err := d.client.get(ctx, d.client.apps, r.namespace, resourceName(r.kind), r.name, &set); err != nil {
			return nil, err
		}
		return objectFromStatefulSet(&set), nil
	}
	var workload appsv1.Deployment
	if err := d.client.get(ctx, d.client.apps, r.namespace, resourceName(r.kind), r.name, &workload); err != nil {
		return nil, err
	}
	return objectFromDeployment(&workload), nil
}

// applyScaleToView updates the view after a successful patch of o, and returns the changed object.
func (d *Driver) applyScaleToView(o *object, replicas int, resourceVersion string) *object {
	after := *o
	after.replicas, after.resourceVersion, after.generation = replicas, resourceVersion, o.generation+1
	d.mu.Lock()
	defer d.mu.Unlock()
	d.view.putObject(&after)
	d.view.claimReplicaChange(o.ref, after.generation)
	if d.session != nil {
		d.session.publishWorkloads([]ref{o.ref})
	}
	return &after
}

// applyToView stores and publishes an object that a request returned, without waiting for the watch.
func (d *Driver) applyToView(o *object) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed := d.view.putObject(o)
	if d.session != nil {
		d.session.publishWorkloads(changed)
	}
}

// resourceName returns the API resource of a kind, such as "deployments".
func resourceName(kind string) string { return strings.ToLower(kind) + "s" }
