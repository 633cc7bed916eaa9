package kube

import (
	"cmp"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
)

const unfinishedRolloutReason = "its rollout is unfinished and only old pods are ready, which a wake would not bring " +
	"back; if the rollout is stuck, fix it or run `kubectl rollout undo`"

// rolloutStatus is what a workload's status says about its rollout.
type rolloutStatus struct {
	// isActive means that the controller is trying to replace old pods, even if it has not created a new one.
	isActive bool
	// hasUpdatedPods means that a Deployment's status counts pods of the current template.
	hasUpdatedPods bool
	// newRevision is the revision of a StatefulSet's current template. A Deployment's status has none.
	newRevision string
}

func deploymentRollout(d *appsv1.Deployment) rolloutStatus {
	// A template that is changed during a pause gets no ReplicaSet, so a wake starts the old version again.
	isStaged := d.Spec.Paused && deploymentPodCreateError(d) == ""
	return rolloutStatus{
		isActive:       d.Status.UpdatedReplicas < d.Status.Replicas && !isStaged,
		hasUpdatedPods: d.Status.UpdatedReplicas > 0,
	}
}

func statefulSetRollout(s *appsv1.StatefulSet) rolloutStatus {
	rolling := s.Spec.UpdateStrategy.RollingUpdate
	hasPartition := rolling != nil && rolling.Partition != nil && *rolling.Partition > 0
	isStaged := hasPartition || s.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType
	return rolloutStatus{isActive: s.Status.UpdateRevision != "" && !isStaged, newRevision: s.Status.UpdateRevision}
}

// setStayAwakeReason records in w, the workload of o, why its idle timeout must not apply.
func (cluster *clusterCache) setStayAwakeReason(w *orchestrator.Workload, o *workloadObject) {
	w.HasOnlyOldReady = o.rollout.reliesOnOldPods(cluster.podRevisions(o, w.Replicas))
	if w.HasOnlyOldReady {
		w.StayAwakeReason = unfinishedRolloutReason
	} else {
		w.StayAwakeReason = cluster.routing.selectorReason(o)
	}
}

// revisionPods summarizes the pods of one revision of a template.
type revisionPods struct{ anyReady, anySchedulable bool }

// podRevisions groups the pods of o that are not terminating by their revision.
func (cluster *clusterCache) podRevisions(o *workloadObject, replicas []orchestrator.Replica) map[string]revisionPods {
	revisions := map[string]revisionPods{}
	for i := range replicas {
		replica := &replicas[i]
		if replica.Phase == orchestrator.TerminatingOrFailed {
			continue
		}
		labels := cluster.podsByOwner[o.workloadRef][replica.Name].pod.Labels
		revision := cmp.Or(labels[podinfo.TemplateHashLabel], labels[appsv1.StatefulSetRevisionLabel])
		pods := revisions[revision]
		pods.anyReady = pods.anyReady || replica.Phase == orchestrator.Ready
		pods.anySchedulable = pods.anySchedulable || !replica.Unschedulable
		revisions[revision] = pods
	}
	return revisions
}

// reliesOnOldPods reports whether only old pods are ready. The result is false if the new pods are unschedulable,
// because they may be waiting for what the old ones hold, such as a GPU.
//
// Of a Deployment, a revision without a ready pod counts as new, because its controller deletes unready old pods first.
func (r rolloutStatus) reliesOnOldPods(revisions map[string]revisionPods) bool {
	var hasReadyPod, hasNewPod, hasSchedulableNewPod bool
	for revision, pods := range revisions {
		switch {
		case pods.anyReady && revision == r.newRevision:
			return false
		case pods.anyReady:
			hasReadyPod = true
		case r.newRevision == "" || revision == r.newRevision:
			hasNewPod = true
			hasSchedulableNewPod = hasSchedulableNewPod || pods.anySchedulable
		}
	}
	switch {
	case !hasReadyPod:
		return false
	case hasNewPod:
		return hasSchedulableNewPod
	case r.hasUpdatedPods && len(revisions) > 1:
		return false // every revision has a ready pod, including the new one
	}
	return r.isActive
}
