package kube

import (
	"fmt"
	"sync"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// clusterView holds the latest clusterCache, and publishes its changes. It is safe for concurrent use. One lock covers
// a change of the cache and all that follows from it, so the sink, the sleep records and the warning Events see the
// same changes in the same order.
type clusterView struct {
	sleeping       *sleepTracker
	routingChanged notify.Signal // wakes RouteServices

	mu       sync.Mutex
	cluster  *clusterCache // nil until the first listing completes
	feed     *feed         // that of the running watch; nil until it has listed everything
	problems problemReporter
}

func newClusterView(sleeping *sleepTracker, recorder *events.Recorder) *clusterView {
	return &clusterView{
		sleeping:       sleeping,
		routingChanged: notify.NewSignal(),
		problems:       problemReporter{events: recorder},
	}
}

// withLatest calls f with the cache, which may be stale, and with mu held. It does nothing before the first listing.
func (v *clusterView) withLatest(f func(cluster *clusterCache)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.cluster != nil {
		f(v.cluster)
	}
}

// withCurrent calls f with the cache and with mu held, and publishes the workloads that f returns. It does nothing
// unless a watch is running.
func (v *clusterView) withCurrent(f func(cluster *clusterCache) (changed []workloadRef)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.feed != nil {
		v.publishWorkloads(f(v.cluster))
	}
}

// functionName returns the name under which a cached workload is called.
func (v *clusterView) functionName(r workloadRef) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cluster.functionName(r)
}

// lookupFunction returns the cached Deployment or StatefulSet of a function, and the Workload derived from
// it.
func (v *clusterView) lookupFunction(function string) (w orchestrator.Workload, o *workloadObject, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.cluster == nil {
		return w, nil, fmt.Errorf("%w: nothing is listed yet", orchestrator.ErrUnreachable)
	}
	o = v.cluster.findFunction(function)
	if o == nil {
		return w, nil, orchestrator.ErrNotFound
	}
	w, _ = v.cluster.buildWorkload(o.workloadRef)
	return w, o, nil
}

// mayPatchPods reports whether the scaler has the permission to set the deletion cost in a namespace.
func (v *clusterView) mayPatchPods(namespace string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cluster != nil && !v.cluster.isPodPatchForbidden(namespace)
}

// cacheScaleResult updates the cache after a successful patch of o, and publishes and returns the changed
// object.
func (v *clusterView) cacheScaleResult(o *workloadObject, replicas int, resourceVersion string) *workloadObject {
	scaled := *o
	scaled.replicas = replicas
	scaled.resourceVersion = resourceVersion
	scaled.generation = o.generation + 1
	// A change takes the field from its other managers.
	scaled.replicasOwnership.manager = apiclient.UserAgent
	scaled.replicasOwnership.isAppliedOnServer = false
	v.mu.Lock()
	defer v.mu.Unlock()
	// If the watch was faster, it may also have shown a later apply that left the generation as it is.
	if cached := v.cluster.workloads[o.workloadRef]; cached == nil || cached.revision() != scaled.revision() {
		v.cluster.putObject(&scaled)
	}
	v.cluster.attributeChangeToScaler(o.workloadRef, scaled.generation)
	if v.feed != nil {
		v.publishWorkloads([]workloadRef{o.workloadRef})
	}
	return &scaled
}

// cacheAndPublish stores and publishes an object that a request returned, without waiting for the watch.
func (v *clusterView) cacheAndPublish(o *workloadObject) {
	v.mu.Lock()
	defer v.mu.Unlock()
	changed := v.cluster.putObject(o)
	if v.feed != nil {
		v.publishWorkloads(changed)
	}
}

// rememberScaledToZero creates the sleepRecord for o. It returns false if that exists.
func (v *clusterView) rememberScaledToZero(o *workloadObject) (isNew bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.sleeping.remember(v.cluster, o)
}

// mergeSleepRecords adds the stored records to those in memory.
func (v *clusterView) mergeSleepRecords(stored sleepRecords) {
	v.mu.Lock()
	defer v.mu.Unlock()
	var current *clusterCache
	if v.feed != nil {
		current = v.cluster
	}
	v.sleeping.merge(current, stored)
	v.updateFollowers()
}

// sweepSleepRecords calls sleepTracker.sweep if the cache is current.
func (v *clusterView) sweepSleepRecords() map[*workloadObject]int {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.feed == nil {
		return nil // no watch is running, so the cache may be out of date
	}
	return v.sleeping.sweep(v.cluster)
}

// setLeading records whether this scaler is the elected leader of the scalers. Only the leader records
// warning Events.
func (v *clusterView) setLeading(leading bool) {
	v.mu.Lock()
	v.problems.setLeading(leading)
	if leading && v.cluster != nil {
		// Warnings about something that resets a workload's replicas are based on the recorded replica
		// changes. Those seen as a standby are useless, because a standby cannot tell the leader's
		// scale-downs from a user's.
		clear(v.cluster.replicaChanges)
	}
	v.sleeping.markUnloaded()
	v.updateFollowers()
	v.mu.Unlock()
	if leading {
		v.repeatWarnings()
	}
}

// repeatWarnings records the Events of all current problems again. It also republishes the workloads with a
// history of replica changes, so that warnings about changes that are no longer recent disappear.
func (v *clusterView) repeatWarnings() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.feed == nil {
		return
	}
	v.problems.reportAll(v.cluster)
	for r := range v.cluster.replicaChanges {
		v.publishWorkloads([]workloadRef{r})
	}
}
