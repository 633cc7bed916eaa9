package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/follow"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

// maxFollowerRequests limits the scale requests in flight for followers. See maxConcurrentWakes in package wake.
const maxFollowerRequests = 8

// followerGroup holds the followers of a namespace that has SlimFaas/SleepAll. It is part of a clusterCache.
type followerGroup struct {
	sorted []*follow.Follower // by compareFollowers
	built  *follow.Namespace  // nil after a change
}

// compareFollowers puts StatefulSets first, and then orders by name.
func compareFollowers(a, b *follow.Follower) int {
	return cmp.Or(strings.Compare(b.Kind, a.Kind), strings.Compare(a.Name, b.Name))
}

// setSleepsAll records whether a namespace has followers, and returns the workloads that this affects.
func (cluster *clusterCache) setSleepsAll(namespace string, sleepsAll bool) []workloadRef {
	if sleepsAll == (cluster.followers[namespace] != nil) {
		return nil
	}
	delete(cluster.followers, namespace)
	if sleepsAll {
		cluster.followers[namespace] = &followerGroup{}
	}
	return cluster.workloadsIn(namespace)
}

func (cluster *clusterCache) invalidateFollowers(namespace string) {
	if group := cluster.followers[namespace]; group != nil {
		group.built = nil
		cluster.environments.hasChanged = true
	}
}

// isFollower reports whether o, which may be nil, sleeps and wakes with the functions of its namespace.
func (cluster *clusterCache) isFollower(o *workloadObject) bool {
	return o != nil && cluster.followers[o.namespace] != nil && cluster.whyNoFollower(o) == ""
}

// whyNoFollower returns why a workload does not follow although its Namespace has SlimFaas/SleepAll, or "".
func (cluster *clusterCache) whyNoFollower(o *workloadObject) string {
	if value, isSet := o.annotations[function.AnnotationFunction]; isSet {
		return fmt.Sprintf("it has %s: %q", function.AnnotationFunction, value)
	}
	if o.controller != "" {
		return "it is controlled by " + o.controller + ", which would undo its sleep"
	}
	if cluster.dotnetSlimFaasByNamespace[o.namespace] != "" {
		return "SlimFaas for .NET runs in its namespace"
	}
	var w orchestrator.Workload
	applyAutoscaler(&w, o.autoscalerSetting(), cluster.autoscalerByTarget[o.workloadRef])
	if w.ExternallyManaged {
		return "it is " + w.ManagedBy
	}
	return cmp.Or(function.DiagnoseFunctionAnnotation(o.annotations), o.noScaleDownReason())
}

// explainFollower says whether the workload name.namespace follows. It returns "" outside a namespace with followers.
func (cluster *clusterCache) explainFollower(qualifiedName string) string {
	name, namespace, _ := strings.CutLast(qualifiedName, ".")
	o := cmp.Or(cluster.workloads[workloadRef{namespace, kindDeployment, name}],
		cluster.workloads[workloadRef{namespace, kindStatefulSet, name}])
	switch {
	case o == nil || cluster.followers[namespace] == nil:
		return ""
	case cluster.isFollower(o):
		return qualifiedName + " is no function, but a follower: it sleeps and wakes with the functions of its namespace"
	}
	return qualifiedName + " is neither a function nor a follower: " + cluster.whyNoFollower(o)
}

// updateFollower rebuilds the entry of r after the workload or its sleep record has changed.
func (cluster *clusterCache) updateFollower(r workloadRef, sleeping *sleepTracker) {
	group := cluster.followers[r.namespace]
	if group == nil {
		return
	}
	wanted := &follow.Follower{Name: cluster.functionName(r), Kind: r.kind}
	i, isListed := slices.BinarySearchFunc(group.sorted, wanted, compareFollowers)
	o := cluster.workloads[r]
	switch isFollower := cluster.isFollower(o); {
	case isFollower && isListed:
		group.sorted[i] = cluster.buildFollower(o, sleeping)
	case isFollower:
		group.sorted = slices.Insert(group.sorted, i, cluster.buildFollower(o, sleeping))
	case isListed:
		group.sorted = slices.Delete(group.sorted, i, i+1)
	default:
		return
	}
	cluster.invalidateFollowers(r.namespace)
}

// updateFollowers rebuilds all entries. The caller holds mu.
func (v *clusterView) updateFollowers() {
	if v.feed == nil {
		return // the next listing does it
	}
	for r := range v.cluster.workloads {
		v.cluster.updateFollower(r, v.sleeping)
	}
	v.notifyOfEnvironments()
}

func (cluster *clusterCache) buildFollower(o *workloadObject, sleeping *sleepTracker) *follow.Follower {
	// Someone else's 0 is no reset: it is either a copy of the sleep, or a wish that the scaler respects.
	changes := slices.DeleteFunc(slices.Clone(cluster.replicaChanges[o.workloadRef]), func(c replicaChange) bool {
		return c.newReplicas == 0 && c.manager != apiclient.UserAgent
	})
	f := &follow.Follower{
		Name:          cluster.functionName(o.workloadRef),
		Kind:          o.kind,
		Key:           o.key(),
		Revision:      string(o.revision()),
		IsStatefulSet: o.kind == kindStatefulSet,
		HasService:    len(cluster.servicesOf(o)) > 0 || cluster.servicesForbidden[""],
		Replicas:      o.replicas,
		ChangedAt:     cmp.Or(o.templateChangedAt, o.createdAt),
		EditedAt:      o.editedAt,
		ResetWarning:  resetWarning(changes, time.Now()),
	}
	f.WakeReplicas, f.IsAsleep = sleeping.storedCount(o)
	if hpa := cluster.autoscalerByTarget[o.workloadRef]; hpa != nil && f.WakeReplicas > 0 {
		f.WakeReplicas = max(f.WakeReplicas, hpa.minReplicas)
	}
	for _, change := range changes {
		if change.oldReplicas == 0 && change.manager != apiclient.UserAgent && change.observedAt.After(f.ChangedAt) {
			f.ChangedAt = change.observedAt
		}
	}
	var replicas []orchestrator.Replica
	for _, tracked := range cluster.podsByOwner[o.workloadRef] {
		replica := replicaFromPod(tracked.pod, callTarget{}, false)
		replicas = append(replicas, replica)
		switch {
		case replica.HasEnded:
		case replica.ExitDeadline.IsZero():
			f.HasPods = true
			f.Failure = max(f.Failure, replica.Cause) // whatever the order of the pods
		case replica.ExitDeadline.After(f.ExitDeadline):
			f.ExitDeadline = replica.ExitDeadline
		}
		if replica.Phase == orchestrator.Ready {
			f.ReadyReplicas++
		}
	}
	if o.replicas > 0 && o.rollout.reliesOnOldPods(cluster.podRevisions(o, replicas)) {
		f.StayAwakeReason = unfinishedRolloutReason
	}
	return f
}

// updateJobPod records whether a pod, which is nil after its deletion, is an unfinished one of a Job.
func (cluster *clusterCache) updateJobPod(name objectName, pod *corev1.Pod) {
	var job string
	if pod != nil && pod.DeletionTimestamp == nil &&
		pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
		if owner := metav1.GetControllerOfNoCopy(pod); owner != nil && owner.Kind == kindJob {
			job = owner.Name
		}
	}
	if job == cluster.jobByPod[name] {
		return
	}
	cluster.jobByPod[name] = job
	if job == "" {
		delete(cluster.jobByPod, name)
	}
	cluster.invalidateFollowers(name.namespace)
}

func (cluster *clusterCache) buildFollowers(namespace string, group *followerGroup) *follow.Namespace {
	built := &follow.Namespace{Followers: slices.Clone(group.sorted)}
	for pod, job := range cluster.jobByPod {
		if pod.namespace == namespace {
			built.Job = max(built.Job, job)
		}
	}
	return built
}

// Followers implements orchestrator.FollowerScaler.
func (d *Driver) Followers() map[string]*follow.Namespace {
	all := map[string]*follow.Namespace{}
	d.view.withLatest(func(cluster *clusterCache) {
		for namespace, group := range cluster.followers {
			if group.built == nil {
				group.built = cluster.buildFollowers(namespace, group)
			}
			all[namespace] = group.built
		}
	})
	return all
}

// lookupFollower is like lookupFunction, for the key of a follower. The Workload is always zero.
func (v *clusterView) lookupFollower(key string) (w orchestrator.Workload, o *workloadObject, err error) {
	namespace, rest, _ := strings.Cut(key, "/")
	kind, name, _ := strings.Cut(rest, "/")
	v.mu.Lock()
	defer v.mu.Unlock()
	o = v.cluster.workloads[workloadRef{namespace, kind, name}]
	if !v.cluster.isFollower(o) {
		return w, nil, orchestrator.ErrNotFound
	}
	return w, o, nil
}

// SleepFollowers implements orchestrator.FollowerScaler. Nothing but its sleep record could bring a follower back, so
// that is saved first.
func (d *Driver) SleepFollowers(ctx context.Context, followers []*follow.Follower, reason string, epoch uint64) error {
	if d.fence.recordAndReportStale(epoch) {
		return fmt.Errorf("scale followers: %w", orchestrator.ErrStaleEpoch)
	}
	var recorded []*follow.Follower
	// An older record is never dropped here, because its request may have been applied unseen.
	newRecordUIDs := map[*follow.Follower]string{}
	for _, f := range followers {
		_, o, err := d.view.lookupFollower(f.Key)
		if err != nil || string(o.revision()) != f.Revision {
			continue // it has changed since the decision
		}
		recorded = append(recorded, f)
		if d.view.rememberScaledToZero(o) {
			newRecordUIDs[f] = o.uid
		}
	}
	if err := d.maintainer.saveRecords(ctx); err != nil {
		d.view.sleeping.forget(slices.Collect(maps.Values(newRecordUIDs))...)
		return fmt.Errorf("store the replica counts: %w", err)
	}
	return d.forEachFollower(ctx, recorded, func(f *follow.Follower) error {
		err := d.scaleFollower(ctx, f, reason, func(orchestrator.Workload, *workloadObject) int { return 0 })
		if errors.Is(err, orchestrator.ErrRefused) || errors.Is(err, orchestrator.ErrNotFound) {
			d.view.sleeping.forget(newRecordUIDs[f])
		}
		return err
	})
}

// WakeFollowers implements orchestrator.FollowerScaler.
func (d *Driver) WakeFollowers(ctx context.Context, followers []*follow.Follower, reason string) error {
	return d.forEachFollower(ctx, followers, func(f *follow.Follower) error {
		if f.WakeReplicas == 0 {
			return errRecordsNotLoaded
		}
		return d.scaleFollower(ctx, f, reason, func(_ orchestrator.Workload, o *workloadObject) int {
			// An apply that switches it off need not change its revision.
			if _, isAsleep := d.view.sleeping.storedCount(o); !isAsleep {
				return o.replicas
			}
			return f.WakeReplicas
		})
	})
}

func (d *Driver) scaleFollower(
	ctx context.Context, f *follow.Follower, reason string, replicas func(orchestrator.Workload, *workloadObject) int,
) error {
	revision := orchestrator.Revision(f.Revision)
	_, err := d.scaler.setReplicas(ctx, d.view.lookupFollower, f.Key, revision, nil, reason, replicas)
	return err
}

// forEachFollower starts the requests in order, and returns the first error once all have ended.
func (d *Driver) forEachFollower(
	ctx context.Context, followers []*follow.Follower, request func(*follow.Follower) error,
) error {
	errs := make([]error, len(followers))
	var requests sync.WaitGroup
	for i, f := range followers {
		select {
		case d.followerSlots <- struct{}{}:
			requests.Go(func() {
				errs[i] = request(f)
				<-d.followerSlots
			})
		case <-ctx.Done():
			errs[i] = ctx.Err()
		}
	}
	requests.Wait()
	return cmp.Or(errs...)
}
