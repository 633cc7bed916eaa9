package kube

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// When a Service loses its selector, Kubernetes keeps its Endpoints and slices but stops updating them. These
// leftovers send connections past the edges, and later to pods that no longer exist.

const (
	resourceEndpoints = "endpoints"
	// kubernetesManager is the managed-by label of the slices that Kubernetes derives from a selector.
	kubernetesManager = "endpointslice-controller.k8s.io"
)

func isManagedByKubernetes(slice *discoveryv1.EndpointSlice) bool {
	manager := slice.Labels[discoveryv1.LabelManagedBy]
	return manager == kubernetesManager || manager == mirroringManager
}

// isOwn reports whether a slice belongs to this installation. One that was handed over does until Kubernetes
// replaces its labels.
func (r *serviceRouting) isOwn(slice *discoveryv1.EndpointSlice) bool {
	manager := slice.Labels[discoveryv1.LabelManagedBy]
	return (manager == sliceManager || manager == kubernetesManager) && slice.Labels[installationLabel] == r.ownNamespace
}

func (r *serviceRouting) leftoversOf(service objectName) (leftovers []*discoveryv1.EndpointSlice) {
	for _, slice := range r.slicesByService[service] {
		if isManagedByKubernetes(slice) && !r.isOwn(slice) {
			leftovers = append(leftovers, slice)
		}
	}
	return leftovers
}

// leadsToPods reports whether a Service without a selector has leftovers or a pod slice.
func (r *serviceRouting) leadsToPods(s *routedService) bool {
	for _, slice := range r.slicesByService[s.objectName] {
		if isPodSlice(slice) || (isManagedByKubernetes(slice) && !r.isOwn(slice)) {
			return s.refusal == ""
		}
	}
	return false
}

// bypassReason returns why o must stay awake because of one of its Services, or "".
func (r *serviceRouting) bypassReason(o *workloadObject) string {
	for _, s := range r.byTarget[objectName{o.namespace, o.name}] {
		if r.leadsToPods(s) {
			return "Service " + s.name + " still leads directly to its pods, so it stays awake"
		}
	}
	return ""
}

// deleteLeftovers deletes a Service's Endpoints, which would be mirrored again, and then the given slices. The Service
// is read after the objects, and each deletion is conditional on the version that was read. What Kubernetes writes for
// a restored selector is therefore never deleted.
func (sr *serviceRouter) deleteLeftovers(
	ctx context.Context, name objectName, leftovers []*discoveryv1.EndpointSlice,
) error {
	api := sr.client
	var endpoints corev1.Endpoints // deprecated, but Kubernetes still creates them
	err := apiclient.Get(ctx, api.Core, name.namespace, resourceEndpoints, name.name, &endpoints)
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	hasEndpoints := err == nil
	var service corev1.Service
	if err := apiclient.Get(ctx, api.Core, name.namespace, "services", name.name, &service); err != nil {
		return err
	}
	if routed := newRoutedService(&service); routed == nil || routed.refusal != "" {
		return nil
	}
	if hasEndpoints {
		if err := deleteIfUnchanged(ctx, api.Core, resourceEndpoints, &endpoints.ObjectMeta); err != nil {
			return err
		}
	}
	for _, slice := range leftovers {
		if err := deleteIfUnchanged(ctx, api.Discovery, resourceSlices, &slice.ObjectMeta); err != nil {
			return err
		}
	}
	return nil
}

// deleteIfUnchanged deletes an object unless it has a newer version. It succeeds if the object is already gone.
func deleteIfUnchanged(ctx context.Context, api rest.Interface, resource string, object *metav1.ObjectMeta) error {
	err := api.Delete().Namespace(object.Namespace).Resource(resource).Name(object.Name).Body(&metav1.DeleteOptions{
		Preconditions: &metav1.Preconditions{UID: &object.UID, ResourceVersion: &object.ResourceVersion},
	}).Do(ctx).Error()
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
