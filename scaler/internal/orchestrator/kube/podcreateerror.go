package kube

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// missingPodDelay is how long a StatefulSet may be missing a pod before its Events are first read.
	missingPodDelay = time.Second
	// eventPollInterval is the time between later reads of those Events.
	eventPollInterval = 5 * time.Second
)

// deploymentPodCreateError returns why the API server refuses to create a Deployment's pods, or "" if it does not.
// Typical causes are a quota, Pod Security, a webhook or a missing service account.
func deploymentPodCreateError(d *appsv1.Deployment) string {
	for i := range d.Status.Conditions {
		if c := &d.Status.Conditions[i]; c.Type == appsv1.DeploymentReplicaFailure && c.Status == corev1.ConditionTrue {
			return events.DescribePodCreateError(d.Namespace, cmp.Or(c.Message, c.Reason))
		}
	}
	return ""
}

// isMissingPod reports whether r is a StatefulSet whose controller should have created another pod by now.
// The reason for a missing pod appears only in the StatefulSet's Events, not in its status.
func (cluster *clusterCache) isMissingPod(r workloadRef) bool {
	o := cluster.workloads[r]
	if o == nil || r.kind != kindStatefulSet || !function.IsFunction(o.annotations) {
		return false
	}
	for _, tracked := range cluster.podsByOwner[r] {
		phase := cluster.replicaOf(tracked).Phase
		if phase == orchestrator.TerminatingOrFailed || (o.startsPodsInOrder && phase != orchestrator.Ready) {
			return false // the controller creates no further pod until this one is gone or ready
		}
	}
	return len(cluster.podsByOwner[r]) < o.replicas
}

// missingPods queues the StatefulSets that are missing a pod, for pollPodCreateErrors. It is part of a feed.
type missingPods struct {
	isPolled map[workloadRef]bool // those for which pollPodCreateError is running or queued
	queued   []workloadRef
	added    notify.Signal
}

// check queues r if it is missing a pod and is not polled yet.
func (m *missingPods) check(cluster *clusterCache, r workloadRef) {
	if !m.isPolled[r] && cluster.isMissingPod(r) {
		m.isPolled[r] = true
		m.queued = append(m.queued, r)
		m.added.Send()
	}
}

// pollPodCreateErrors runs pollPodCreateError in the background for each queued StatefulSet, until ctx is done.
func (s *watchSession) pollPodCreateErrors(ctx context.Context) {
	var polls sync.WaitGroup
	defer polls.Wait()
	missing := &s.feed.missingPods
	for {
		select {
		case <-ctx.Done():
			return
		case <-missing.added:
		}
		s.view.mu.Lock()
		queued := missing.queued
		missing.queued = nil
		s.view.mu.Unlock()
		for _, r := range queued {
			polls.Go(func() { s.pollPodCreateError(ctx, r) })
		}
	}
}

// pollPodCreateError reads a StatefulSet's Events for as long as it is missing a pod, and publishes the
// reason as part of the workload's state.
func (s *watchSession) pollPodCreateError(ctx context.Context, r workloadRef) {
	for delay := missingPodDelay; ; delay = eventPollInterval {
		timer := time.NewTimer(delay)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
		if !s.recheckMissingPod(r) {
			return
		}
		reason, err := events.Reader{Client: s.client}.PodCreateError(ctx, events.Object{
			Namespace: r.namespace,
			Kind:      r.kind,
			Name:      r.name,
		})
		switch {
		case apiclient.IsForbidden(err):
			s.permissions.ReportMissing("events", "", r.namespace, "list",
				"the reason why a StatefulSet gets no pods is not reported")
			reason = fmt.Sprintf("no pod was created, and the scaler has no permission to read why; add to its Role: "+
				`{apiGroups: [""], resources: [events], verbs: [list]}, or see kubectl -n %s describe statefulset %s`,
				r.namespace, r.name)
		case err != nil:
			continue
		default:
			s.permissions.Clear("events", r.namespace)
		}
		s.applyChange(func() []workloadRef {
			if s.sessionCache.podCreateErrors[r] == reason {
				return nil
			}
			s.sessionCache.podCreateErrors[r] = reason
			return []workloadRef{r}
		})
	}
}

// recheckMissingPod reports whether the StatefulSet is still missing a pod. If not, it clears the recorded
// error and marks pollPodCreateError as no longer running for it.
func (s *watchSession) recheckMissingPod(r workloadRef) bool {
	s.view.mu.Lock()
	defer s.view.mu.Unlock()
	if s.sessionCache.isMissingPod(r) {
		return true
	}
	delete(s.feed.missingPods.isPolled, r)
	if s.sessionCache.podCreateErrors[r] != "" {
		delete(s.sessionCache.podCreateErrors, r)
		if s.isPublishing() {
			s.view.publishWorkloads([]workloadRef{r})
		}
	}
	return false
}
