package kube

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

// deletedFunction is a function whose workload has been deleted before its pods.
type deletedFunction struct {
	annotations map[string]string // nil if it was deleted before the watch began
	orphanedAt  time.Time
}

// rememberIfPodsRemain is called before a workload is removed from the cache.
func (cluster *clusterCache) rememberIfPodsRemain(now time.Time, r workloadRef) {
	if o := cluster.workloads[r]; o != nil && function.IsFunction(o.annotations) && len(cluster.podsByOwner[r]) > 0 {
		cluster.deletedFunctions[r] = deletedFunction{o.annotations, now.Add(podinfo.GarbageCollectionTimeout)}
	}
}

// recordDeletedWorkloads remembers and returns the workloads of which a complete listing shows only the pods.
func (cluster *clusterCache) recordDeletedWorkloads(now time.Time) (workloads []orchestrator.Workload) {
	for r := range cluster.podsByOwner {
		if cluster.workloads[r] != nil {
			continue
		}
		if _, isKnown := cluster.deletedFunctions[r]; !isKnown {
			cluster.deletedFunctions[r] = deletedFunction{orphanedAt: now.Add(podinfo.GarbageCollectionTimeout)}
		}
		w, _ := cluster.updateDeletedWorkload(r)
		workloads = append(workloads, w)
	}
	return workloads
}

// updateDeletedWorkload returns a deleted function with its remaining replicas. Once none is left or the workload
// exists again, it returns the function without replicas and forgets it.
func (cluster *clusterCache) updateDeletedWorkload(r workloadRef) (w orchestrator.Workload, ok bool) {
	deleted, ok := cluster.deletedFunctions[r]
	if !ok {
		return w, false
	}
	w = orchestrator.Workload{
		Key:         r.key(),
		Name:        cluster.functionName(r),
		Namespace:   r.namespace,
		Kind:        r.kind,
		Annotations: deleted.annotations,
	}
	pods := cluster.podsByOwner[r]
	if len(pods) == 0 || cluster.workloads[r] != nil {
		delete(cluster.deletedFunctions, r)
		return w, true
	}
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		identity := cluster.claims.IdentityWithoutOwner(deleted.orphanedAt, pods[name].pod)
		w.Replicas = append(w.Replicas, orchestrator.Replica{Name: name, Identity: identity})
	}
	return w, true
}
