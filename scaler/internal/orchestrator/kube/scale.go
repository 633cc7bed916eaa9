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

// maxTries bounds the tries of one request against changes of an object's status.
const maxTries = 5

// Scale implements orchestrator.Orchestrator. Which pods of a Deployment go is the ReplicaSet controller's choice, with victims as a
// hint where that is allowed, and of a StatefulSet those with the highest ordinals do: the watch tells.
func (d *Driver) Scale(ctx context.Context, request orchestrator.Request) (orchestrator.Scaled, error) {
	if d.stale(request.Epoch) {
		return orchestrator.Scaled{}, fmt.Errorf("scale %s: %w", request.Function, orchestrator.ErrStaleEpoch)
	}
	return d.set(ctx, request.Function, request.IfRevision, request.Victims, request.Reason, func(orchestrator.Workload, *object) int { return request.Replicas })
}

// stale says whether a leader of a higher epoch has spoken through this driver.
func (d *Driver) stale(epoch uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	stale := epoch < d.epoch
	d.epoch = max(d.epoch, epoch)
	return stale
}

// Wake implements orchestrator.Orchestrator. Where an autoscaler would raise the function to its minimum twelve seconds later, it is
// started with that many.
func (d *Driver) Wake(ctx context.Context, function string, ifRevision orchestrator.Revision, replicasAtStart int) (orchestrator.Scaled, error) {
	return d.set(ctx, function, ifRevision, nil, "it was called, or is needed by a schedule, a dependent or ReplicasMin", func(w orchestrator.Workload, o *object) int {
		if o.replicas > 0 {
			return o.replicas
		}
		return max(replicasAtStart, w.AutoscalerMin, 1)
	})
}

// known is a function as it is known now.
func (d *Driver) known(function string) (w orchestrator.Workload, o *object, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.view == nil {
		return w, nil, fmt.Errorf("%w: nothing is listed yet", orchestrator.ErrUnreachable)
	}
	o = d.view.find(function)
	if o == nil {
		return w, nil, orchestrator.ErrNotFound
	}
	w, _ = d.view.workload(o.ref)
	return w, o, nil
}

// set brings a function to a number of replicas, if its revision is what was expected. reason is for the Event.
func (d *Driver) set(ctx context.Context, function string, ifRevision orchestrator.Revision, victims []string, reason string, target func(orchestrator.Workload, *object) int) (orchestrator.Scaled, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for range maxTries {
		w, o, err := d.known(function)
		if err != nil {
			return orchestrator.Scaled{}, fmt.Errorf("scale %s: %w", function, err)
		}
		if w.Fixed {
			return o.scaled(), fmt.Errorf("scale %s: %w: %s", function, orchestrator.ErrRefused, w.FixedBy)
		}
		replicas := target(w, o)
		if replicas == o.replicas {
			return o.scaled(), nil
		}
		if ifRevision != "" && ifRevision != o.revision() {
			return o.scaled(), fmt.Errorf("scale %s: %w", function, &orchestrator.Conflict{Function: function, Current: o.scaled()})
		}
		if replicas > 0 && replicas < o.replicas {
			d.prefer(ctx, o, victims)
		}
		resource, err := d.patch(ctx, o, replicas)
		switch {
		case err == nil:
			after := d.learnScale(o, replicas, resource)
			if replicas == 0 {
				d.noteSleep(o)
			}
			d.recordScaleEvent(o, replicas, reason)
			return after.scaled(), nil
		case !apierrors.IsConflict(err):
			err = d.classify(err, o)
			if replicas == 0 && errors.Is(err, orchestrator.ErrUnreachable) {
				d.noteSleep(o) // the request may have been carried out
			}
			return o.scaled(), fmt.Errorf("scale %s to %d: %w", function, replicas, err)
		}
		// Its status has changed, or its specification: look at the object itself and decide again.
		current, err := d.read(ctx, o.ref)
		if err != nil {
			return o.scaled(), fmt.Errorf("read %s after a conflict: %w", function, d.classify(err, o))
		}
		d.learn(current)
	}
	_, o, err := d.known(function)
	if err != nil {
		return orchestrator.Scaled{}, fmt.Errorf("scale %s: %w", function, err)
	}
	return o.scaled(), fmt.Errorf("scale %s: %w: it changed %d times meanwhile", function, orchestrator.ErrRefused, maxTries)
}

// patch asks for replicas of exactly the object that is known. The body is written by hand: a marshalled Scale leaves out a 0.
//
// Every change of replicas goes through patch, so this is where volumes are protected. The resourceVersion
// precondition ensures that the retention policy checked here is still the current one.
func (d *Driver) patch(ctx context.Context, o *object, replicas int) (resource string, err error) {
	if why := o.noScaleDown(); why != "" && replicas < o.replicas {
		return "", fmt.Errorf("%w: %s", orchestrator.ErrRefused, why)
	}
	body := fmt.Appendf(nil, `{"metadata":{"resourceVersion":%q},"spec":{"replicas":%d}}`, o.resource, replicas)
	var after autoscalingv1.Scale
	err = d.client.apps.Patch(types.MergePatchType).Namespace(o.namespace).Resource(plural(o.kind)).Name(o.name).SubResource("scale").
		Param("fieldManager", userAgent).Body(body).Do(ctx).Into(&after)
	return after.ResourceVersion, err
}

// read gets an object itself, past the watch.
func (d *Driver) read(ctx context.Context, r ref) (*object, error) {
	if r.kind == statefulSet {
		var set appsv1.StatefulSet
		if err := d.client.get(ctx, d.client.apps, r.namespace, plural(r.kind), r.name, &set); err != nil {
			return nil, err
		}
		return ofStatefulSet(&set), nil
	}
	var one appsv1.Deployment
	if err := d.client.get(ctx, d.client.apps, r.namespace, plural(r.kind), r.name, &one); err != nil {
		return nil, err
	}
	return ofDeployment(&one), nil
}

// learnScale updates the view after a successful patch of o, and returns the changed object.
func (d *Driver) learnScale(o *object, replicas int, resource string) *object {
	after := *o
	after.replicas, after.resource, after.generation = replicas, resource, o.generation+1
	d.mu.Lock()
	defer d.mu.Unlock()
	d.view.put(&after)
	d.view.claimReplicaChange(o.ref, after.generation)
	if d.session != nil {
		d.session.tell([]ref{o.ref})
	}
	return &after
}

// learn takes over what a request has shown, before the watch does, and tells it.
func (d *Driver) learn(o *object) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed := d.view.put(o)
	if d.session != nil {
		d.session.tell(changed)
	}
}

func plural(kind string) string { return strings.ToLower(kind) + "s" }
