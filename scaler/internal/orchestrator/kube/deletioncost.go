package kube

import (
	"cmp"
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// deletionCostAnnotation is a hint to the ReplicaSet controller about which pods to delete first.
	deletionCostAnnotation = "controller.kubernetes.io/pod-deletion-cost"
	// deletionCostTTL is how long a pod that was marked with a low deletion cost may survive a scale-down before
	// the mark is removed.
	deletionCostTTL = 5 * time.Second
)

// markVictims gives a low deletion cost to the victims, the pods that the scaler has drained of calls, so
// that the ReplicaSet controller deletes those in the following scale-down. If the scaler may not patch pods
// (see deploy/kubernetes/components/deletion-cost), the controller chooses the pods by itself.
//
// If a patch fails, as while an admission webhook is down, markVictims returns an error, because the controller might
// delete a pod that is working. A policy that denies the patch would block the scale-down for good, so that is an error
// only for a function with an idle check.
func (d *Driver) markVictims(ctx context.Context, o *workloadObject, victims []string) error {
	d.mu.Lock()
	isForbiddenInNamespace := d.cluster == nil || d.cluster.isPodPatchForbidden(o.namespace)
	d.mu.Unlock()
	if isForbiddenInNamespace || o.kind != kindDeployment {
		return nil
	}
	for _, name := range victims {
		err := d.patchDeletionCost(ctx, o.namespace, name, `"-1000000"`)
		switch {
		case apiclient.IsForbidden(err) && apiclient.IsDenied(err):
			d.log.Warn("no permission to set pod deletion cost, so Kubernetes chooses which pods to delete",
				"namespace", o.namespace, "err", err)
			return nil
		case err == nil:
			d.mu.Lock()
			d.deletionCostSetAt[o.namespace+"/"+name] = time.Now()
			d.mu.Unlock()
		case apierrors.IsNotFound(err):
		case (apiclient.IsDenied(err) || apiclient.IsWebhookDenial(err.Error())) && o.annotations[function.AnnotationIdleCheck] == "":
			d.log.Warn("a policy denies setting pod deletion cost, so Kubernetes chooses which pods to delete",
				"namespace", o.namespace, "err", err)
		default:
			return fmt.Errorf("%w: setting the deletion cost of pod %s: %w", orchestrator.ErrRefused, name, err)
		}
	}
	return nil
}

// checkPodPatchPermission returns an error if the scaler may not patch pods in namespace. It patches a pod name
// that cannot exist, which works because authorization is checked before the lookup.
func (d *Driver) checkPodPatchPermission(ctx context.Context, namespace string) error {
	ctx, cancel := context.WithTimeout(ctx, apiclient.ShortRequestTimeout)
	defer cancel()
	if err := d.patchDeletionCost(ctx, cmp.Or(namespace, metav1.NamespaceDefault), "-", "null"); apiclient.IsForbidden(err) {
		return err
	}
	return nil
}

// patchDeletionCost sets a pod's deletion cost to a JSON value. "null" removes the annotation.
func (d *Driver) patchDeletionCost(ctx context.Context, namespace, pod, jsonValue string) error {
	body := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, deletionCostAnnotation, jsonValue)
	return d.client.Core.Patch(types.MergePatchType).Namespace(namespace).Resource("pods").Name(pod).
		Param("fieldManager", apiclient.UserAgent).Body(body).Do(ctx).Error()
}

// removeDeletionCostsLoop periodically removes the deletion cost from pods that survived a scale-down, until
// ctx is done.
func (s *watchSession) removeDeletionCostsLoop(ctx context.Context) {
	ticker := time.NewTicker(deletionCostTTL)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, pod := range s.pruneVictims(time.Now()) {
			requestCtx, cancel := context.WithTimeout(ctx, apiclient.ShortRequestTimeout)
			err := s.patchDeletionCost(requestCtx, pod.namespace, pod.name, "null")
			cancel()
			if err == nil || apierrors.IsNotFound(err) || apiclient.IsForbidden(err) {
				s.mu.Lock()
				delete(s.deletionCostSetAt, pod.namespace+"/"+pod.name)
				s.mu.Unlock()
			}
		}
	}
}

// pruneVictims returns the pods that were marked at least deletionCostTTL ago and are not terminating. It
// removes pods that are terminating or deleted from deletionCostSetAt.
func (s *watchSession) pruneVictims(now time.Time) (survivors []workloadRef) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, markedAt := range s.deletionCostSetAt {
		tracked := s.cluster.pods[key]
		switch {
		case tracked == nil || s.cluster.replicaOf(tracked).Phase == orchestrator.TerminatingOrFailed:
			delete(s.deletionCostSetAt, key)
		case now.Sub(markedAt) >= deletionCostTTL:
			survivors = append(survivors, workloadRef{namespace: tracked.pod.Namespace, name: tracked.pod.Name})
		}
	}
	return survivors
}
