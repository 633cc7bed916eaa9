package jobs

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/events"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
)

// stoppedPod is a pod that was evicted or deleted before it exited. Many programs exit with 0 on SIGTERM, and its Job
// is then complete. Nothing in the Job tells of the stop, and a deleted pod is soon gone.
type stoppedPod struct {
	name   string // empty if it was gone before the session began
	jobUID types.UID
}

// trackStop updates stoppedPods with the new state of a run's pod, before that is cached. The caller holds mu.
func (s *session) trackStop(runName string, jobUID types.UID, pod *corev1.Pod) {
	stopped := stoppedPod{name: pod.Name, jobUID: jobUID}
	switch {
	case pod.Status.Phase == corev1.PodFailed: // Kubernetes counts the attempt, and replaces the pod
		delete(s.stoppedPods[runName], stopped)
	case pod.DeletionTimestamp != nil && !haveContainersExited(s.pods[runName][pod.Name]), isStoppedByKubelet(pod):
		s.recordStop(runName, stopped)
	}
}

// isStoppedByKubelet reports whether the kubelet has evicted a pod, as at a node's shutdown or under memory pressure.
// It does not delete the pod, and lets the exit status decide its phase. The condition's other reasons only announce a
// deletion, which may never come.
func isStoppedByKubelet(pod *corev1.Pod) bool {
	c := podinfo.Condition(pod, corev1.DisruptionTarget)
	return c != nil && c.Status == corev1.ConditionTrue && c.Reason == corev1.PodReasonTerminationByKubelet
}

// recordStop adds to stoppedPods. The caller holds mu.
func (s *session) recordStop(runName string, pod stoppedPod) {
	if s.stoppedPods[runName] == nil {
		s.stoppedPods[runName] = map[stoppedPod]bool{}
	}
	s.stoppedPods[runName][pod] = true
}

// haveContainersExited reports whether at most the sidecars of a pod are left. pod may be nil.
func haveContainersExited(pod *corev1.Pod) bool {
	if pod == nil {
		return false
	}
	return hasTerminated(pod) || !slices.ContainsFunc(pod.Spec.Containers, func(c corev1.Container) bool {
		status := podinfo.ContainerStatus(pod, &c)
		return status == nil || status.State.Terminated == nil || status.State.Terminated.ExitCode != 0
	})
}

// confirmSuccess corrects the state of a run whose Job is complete. The caller holds mu.
func (s *session) confirmSuccess(run *orchestrator.Run, j *batchv1.Job, pods map[string]*corev1.Pod) {
	if run.Phase != orchestrator.RunSucceeded || j.Labels[labelFailsIfStopped] == "" {
		return
	}
	for _, pod := range pods {
		if !hasTerminated(pod) { // the watch of pods is behind that of Jobs, and may yet report a stop
			run.Phase = orchestrator.RunRunning
			run.EndedAt = time.Time{}
			return
		}
	}
	for pod := range s.stoppedPods[j.Name] {
		if pod.jobUID == j.UID {
			run.Phase = orchestrator.RunFailed
			run.Interrupted = true
			run.Detail = "it was interrupted, because its pod was evicted or deleted"
		}
	}
}

// findMissedStops looks in Events for the stops of pods that have succeeded and gone before the session began, as in a
// drain of the scalers' own node. A success that cannot be checked does not count.
func (s *session) findMissedStops(ctx context.Context, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.RequestTimeout)
	defer cancel()
	s.mu.Lock()
	jobs := slices.DeleteFunc(slices.Collect(maps.Values(s.kubeJobs)), func(j *batchv1.Job) bool {
		return j.Labels[labelFailsIfStopped] == "" || !hasSucceededPod(j) || !s.needsPod(j.Name)
	})
	s.mu.Unlock()
	for _, j := range jobs {
		wasKilled, err := s.eventReader.WasLastPodKilled(ctx, events.Object{
			Namespace: j.Namespace,
			Kind:      kindJob,
			Name:      j.Name,
		})
		if err != nil {
			log.Warn("cannot read whether a run's pod was stopped, so its attempt counts as failed", "run", j.Name, "err", err)
		}
		if wasKilled || err != nil {
			s.mu.Lock()
			s.recordStop(j.Name, stoppedPod{jobUID: j.UID})
			s.mu.Unlock()
		}
	}
}

func hasSucceededPod(j *batchv1.Job) bool {
	uncounted := j.Status.UncountedTerminatedPods
	return j.Status.Succeeded > 0 || (uncounted != nil && len(uncounted.Succeeded) > 0)
}
