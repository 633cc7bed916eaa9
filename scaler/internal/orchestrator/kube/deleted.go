package kube

import (
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

// garbageCollectionTimeout is how long Kubernetes may take to delete the pods of a deleted workload. A pod that it
// leaves alone has been orphaned, and is no longer a replica.
const garbageCollectionTimeout = 10 * time.Second

// deletedFunction is a function whose workload has been deleted before its pods.
type deletedFunction struct {
	annotations map[string]string
	orphanedAt  time.Time
}

// rememberIfPodsRemain is called before a workload is removed from the cache.
func (cluster *clusterCache) rememberIfPodsRemain(now time.Time, r workloadRef) {
	if o := cluster.workloads[r]; o != nil && function.IsFunction(o.annotations) && len(cluster.podsByOwner[r]) > 0 {
		cluster.deletedFunctions[r] = deletedFunction{o.annotations, now.Add(garbageCollectionTimeout)}
	}
}

// updateDeletedWorkload returns a deleted function with its remaining replicas. Once none is left or the workload
// exists again, it returns the function without replicas and forgets it.
func (cluster *clusterCache) updateDeletedWorkload(r workloadRef) (w orchestrator.Workload, ok bool) {
	deleted, ok := cluster.deletedFunctions[r]
	if !ok {
		return w, false
	}
	w = orchestrator.Workload{
		Key: r.key(), Name: cluster.functionName(r), Namespace: r.namespace, Kind: r.kind, Annotations: deleted.annotations,
	}
	pods := cluster.podsByOwner[r]
	if len(pods) == 0 || cluster.workloads[r] != nil {
		delete(cluster.deletedFunctions, r)
		return w, true
	}
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		addresses := cluster.claims.identityOf(pods[name].pod).Addresses
		if !wasDeletedBefore(pods[name].pod, deleted.orphanedAt) {
			for i := range addresses {
				addresses[i].ExpiresAt = deleted.orphanedAt
			}
		}
		identity := &orchestrator.Identity{Addresses: addresses}
		w.Replicas = append(w.Replicas, orchestrator.Replica{Name: name, Identity: identity})
	}
	return w, true
}

// wasDeletedBefore reports whether a pod's grace period began before t.
func wasDeletedBefore(pod *corev1.Pod, t time.Time) bool {
	if seconds := pod.DeletionGracePeriodSeconds; seconds != nil {
		t = t.Add(time.Duration(*seconds) * time.Second)
	}
	return pod.DeletionTimestamp != nil && pod.DeletionTimestamp.Time.Before(t)
}

// publishDeletedWorkload sends the sink the remaining replicas of r, if it is a deleted function. The caller holds mu.
func (s *watchSession) publishDeletedWorkload(r workloadRef) {
	w, isDeleted := s.cluster.updateDeletedWorkload(r)
	if sink, ok := s.sink.(orchestrator.DeletedWorkloadSink); ok && isDeleted {
		sink.DeletedWorkloadChanged(w)
	}
}
