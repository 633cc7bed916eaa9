package kube

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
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

// deletionCosts sets and removes the deletion cost of pods. It is safe for concurrent use.
type deletionCosts struct {
	client *apiclient.Client
	log    *slog.Logger

	mu    sync.Mutex
	setAt map[string]time.Time // when each pod got a low deletion cost, by namespace/name
}

func newDeletionCosts(client *apiclient.Client, log *slog.Logger) *deletionCosts {
	return &deletionCosts{
		client: client,
		log:    log,
		setAt:  map[string]time.Time{},
	}
}

// markVictims gives a low deletion cost to the victims, the pods that the scaler has drained of calls, so
// that the ReplicaSet controller deletes those in the following scale-down. If the scaler may not patch pods
// (see deploy/kubernetes/components/deletion-cost), the controller chooses the pods by itself.
//
// If a patch fails, as while an admission webhook is down, markVictims returns an error, because the controller might
// delete a pod that is working. A policy that denies the patch would block the scale-down for good, so that is an error
// only for a function with an idle check.
func (c *deletionCosts) markVictims(ctx context.Context, o *workloadObject, victims []string) error {
	if o.kind != kindDeployment {
		return nil
	}
	for _, name := range victims {
		err := c.patchDeletionCost(ctx, o.namespace, name, `"-1000000"`)
		switch {
		case apiclient.IsForbidden(err) && apiclient.IsDenied(err):
			c.log.Warn("no permission to set pod deletion cost, so Kubernetes chooses which pods to delete",
				"namespace", o.namespace, "err", err)
			return nil
		case err == nil:
			c.mu.Lock()
			c.setAt[o.namespace+"/"+name] = time.Now()
			c.mu.Unlock()
		case apierrors.IsNotFound(err):
		case (apiclient.IsDenied(err) || apiclient.IsWebhookDenial(err.Error())) &&
			o.annotations[function.AnnotationIdleCheck] == "":
			c.log.Warn("a policy denies setting pod deletion cost, so Kubernetes chooses which pods to delete",
				"namespace", o.namespace, "err", err)
		default:
			return fmt.Errorf("%w: setting the deletion cost of pod %s: %w", orchestrator.ErrRefused, name, err)
		}
	}
	return nil
}

// checkPodPatchPermission returns an error if the scaler may not patch pods in namespace. It patches a pod name
// that cannot exist, which works because authorization is checked before the lookup.
func (c *deletionCosts) checkPodPatchPermission(ctx context.Context, namespace string) error {
	ctx, cancel := context.WithTimeout(ctx, apiclient.ShortRequestTimeout)
	defer cancel()
	err := c.patchDeletionCost(ctx, cmp.Or(namespace, metav1.NamespaceDefault), "-", "null")
	if apiclient.IsForbidden(err) {
		return err
	}
	return nil
}

// patchDeletionCost sets a pod's deletion cost to a JSON value. "null" removes the annotation.
func (c *deletionCosts) patchDeletionCost(ctx context.Context, namespace, pod, jsonValue string) error {
	body := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, deletionCostAnnotation, jsonValue)
	return c.client.Core.Patch(types.MergePatchType).Namespace(namespace).Resource("pods").Name(pod).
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
		s.view.mu.Lock()
		survivors := s.deletionCosts.pruneVictims(s.sessionCache, time.Now())
		s.view.mu.Unlock()
		for _, pod := range survivors {
			s.deletionCosts.unmark(ctx, pod)
		}
	}
}

// unmark removes a pod's deletion cost. If that may work later, pruneVictims returns the pod again.
func (c *deletionCosts) unmark(ctx context.Context, pod workloadRef) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.ShortRequestTimeout)
	defer cancel()
	err := c.patchDeletionCost(ctx, pod.namespace, pod.name, "null")
	if err == nil || apierrors.IsNotFound(err) || apiclient.IsForbidden(err) {
		c.mu.Lock()
		delete(c.setAt, pod.namespace+"/"+pod.name)
		c.mu.Unlock()
	}
}

// pruneVictims returns the pods that were marked at least deletionCostTTL ago and are not terminating. It
// removes pods that are terminating or deleted from setAt. The caller holds the lock of cluster.
func (c *deletionCosts) pruneVictims(cluster *clusterCache, now time.Time) (survivors []workloadRef) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, markedAt := range c.setAt {
		tracked := cluster.pods[key]
		switch {
		case tracked == nil || cluster.replicaOf(tracked).Phase == orchestrator.TerminatingOrFailed:
			delete(c.setAt, key)
		case now.Sub(markedAt) >= deletionCostTTL:
			survivors = append(survivors, workloadRef{namespace: tracked.pod.Namespace, name: tracked.pod.Name})
		}
	}
	return survivors
}
