package kube

import (
	"maps"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// feed is what one watchSession has published to its sink. It is guarded by clusterView.mu.
type feed struct {
	sink        orchestrator.Sink
	published   map[workloadRef]bool // the workloads that it has reported and not yet reported as deleted
	missingPods missingPods
}

func newFeed(sink orchestrator.Sink) *feed {
	return &feed{
		sink:      sink,
		published: map[workloadRef]bool{},
		missingPods: missingPods{
			isPolled: map[workloadRef]bool{},
			added:    notify.NewSignal(),
		},
	}
}

// startPublishing installs the cache of a complete listing, sends the sink all workloads, and starts the publishing of
// changes. The caller holds mu.
func (v *clusterView) startPublishing(
	cluster *clusterCache, f *feed, components []orchestrator.Component, hasNamespaces bool,
) {
	v.cluster = cluster
	v.feed = f
	workloads := cluster.buildWorkloads()
	for r := range cluster.workloads {
		f.published[r] = true
		v.checkWorkload(r)
	}
	if sink, ok := f.sink.(orchestrator.DeletedWorkloadSink); ok {
		sink.ResetDeletedWorkloads(cluster.recordDeletedWorkloads(time.Now()))
	}
	if hasNamespaces {
		v.publishNamespaces()
	}
	f.sink.Reset(workloads, components)
	v.routingChanged.Send()
}

// checkWorkload updates what follows from a workload's state, apart from the sink. The caller holds mu.
func (v *clusterView) checkWorkload(r workloadRef) {
	v.sleeping.update(v.cluster, r)
	v.cluster.updateFollower(r, v.sleeping)
	v.problems.reportWorkload(v.cluster, r)
	v.feed.missingPods.check(v.cluster, r)
}

// stopPublishing stops the publishing of changes.
func (v *clusterView) stopPublishing() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.feed = nil
}

// publishWorkloads sends the sink the current state or deletion of each changed workload. The caller holds
// mu.
func (v *clusterView) publishWorkloads(changed []workloadRef) {
	for _, r := range changed {
		v.checkWorkload(r)
		w, isFunction := v.cluster.buildWorkload(r)
		if isFunction {
			v.feed.published[r] = true
			delete(v.cluster.leavingUntil, r)
			v.feed.sink.WorkloadChanged(w)
		}
		mayListPods := !isFunction || w.IsBypassed
		if mayListPods && len(v.cluster.routing.byTarget[objectName{r.namespace, r.name}]) > 0 {
			v.routingChanged.Send()
		}
		v.publishDeletedWorkload(r) // in this order, the sink never lacks a stopping replica
		if !isFunction && v.feed.published[r] && !v.tryDelayDeletion(r) {
			delete(v.cluster.leavingUntil, r)
			delete(v.feed.published, r)
			v.feed.sink.WorkloadDeleted(r.key())
		}
	}
}

// tryDelayDeletion reports whether the sink must keep a workload that is no longer a function. If so, the workload is
// published again after leaveDelay. The caller holds mu.
func (v *clusterView) tryDelayDeletion(r workloadRef) bool {
	o := v.cluster.workloads[r]
	if o == nil || o.directAccessRefusal != "" || len(v.cluster.routing.byTarget[objectName{r.namespace, r.name}]) == 0 {
		return false
	}
	if deleteAt, isLeaving := v.cluster.leavingUntil[r]; isLeaving {
		return time.Now().Before(deleteAt)
	}
	v.cluster.leavingUntil[r] = time.Now().Add(leaveDelay)
	f := v.feed
	time.AfterFunc(leaveDelay, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		if v.feed == f { // does nothing once the session has ended
			v.publishWorkloads([]workloadRef{r})
			v.notifyOfEnvironments()
		}
	})
	return true
}

// publishDeletedWorkload sends the sink the remaining replicas of r, if it is a deleted function. The caller holds mu.
func (v *clusterView) publishDeletedWorkload(r workloadRef) {
	w, isDeleted := v.cluster.updateDeletedWorkload(r)
	if sink, ok := v.feed.sink.(orchestrator.DeletedWorkloadSink); ok && isDeleted {
		sink.DeletedWorkloadChanged(w)
	}
}

// publishNamespaces sends the sink the Namespaces of a complete listing. The caller holds mu.
func (v *clusterView) publishNamespaces() {
	if sink, ok := v.feed.sink.(orchestrator.NamespaceSink); ok {
		sink.ResetNamespaces(maps.Clone(v.cluster.namespaces), !v.cluster.namespacesForbidden)
	}
}

// notifyOfEnvironments tells the sink if an environment or its followers have changed.
// The caller holds mu.
func (v *clusterView) notifyOfEnvironments() {
	if sink, ok := v.feed.sink.(orchestrator.EnvironmentSink); ok && v.cluster.environments.hasChanged {
		v.cluster.environments.hasChanged = false
		sink.EnvironmentsChanged()
	}
}
