package kube

import (
	"context"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
)

// A ReplicaSet creates pods without waiting for its terminating ones, even with the strategy Recreate. A wake just
// after a sleep would therefore run two pods on one volume. A StatefulSet waits by itself.

// podExitMargin is how long after its grace period a pod is assumed to have exited. A pod on a dead node stays listed.
const podExitMargin = 10 * time.Second

// podExitDeadline returns the value of orchestrator.Replica.ExitDeadline.
func podExitDeadline(pod *corev1.Pod) time.Time {
	if pod.DeletionTimestamp == nil {
		return time.Time{}
	}
	return pod.DeletionTimestamp.Add(podExitMargin) // the timestamp is the end of the grace period
}

// oldPodSelector returns a Deployment's selector if a wake must wait for its old pods, and otherwise nil.
func oldPodSelector(spec *appsv1.DeploymentSpec) *metav1.LabelSelector {
	if spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType || hasWritableSharedVolume(&spec.Template.Spec) {
		return spec.Selector
	}
	return nil
}

// hasWritableSharedVolume reports whether a pod may write to a claim or a host path.
func hasWritableSharedVolume(pod *corev1.PodSpec) bool {
	for i := range pod.Volumes {
		volume := &pod.Volumes[i]
		isWritableClaim := volume.PersistentVolumeClaim != nil && !volume.PersistentVolumeClaim.ReadOnly
		if (isWritableClaim || volume.HostPath != nil) && !isMountedReadOnly(pod, volume.Name) {
			return true
		}
	}
	return false
}

// isMountedReadOnly reports whether a volume has mounts, all of them read-only. A volume without any is a block
// device, or is meant for an injected container.
func isMountedReadOnly(pod *corev1.PodSpec, volume string) bool {
	isMounted := false
	containers := slices.Concat(pod.InitContainers, pod.Containers)
	for i := range containers {
		for _, mount := range containers[i].VolumeMounts {
			if mount.Name != volume {
				continue
			}
			if !mount.ReadOnly {
				return false
			}
			isMounted = true
		}
	}
	return isMounted
}

// confirmOldPodsExited fails with orchestrator.ErrReplicaStopping if o must stay at zero for one of its pods. It asks
// the API server, because the watch of pods may lag behind that of Deployments.
func (s *workloadScaler) confirmOldPodsExited(ctx context.Context, o *workloadObject) error {
	if o.oldPodSelector == nil || o.replicas > 0 {
		return nil
	}
	client := apiclient.ResourceClient{
		Client:    s.client.Core,
		Resource:  "pods",
		Namespace: o.namespace,
		Selector:  metav1.FormatLabelSelector(o.oldPodSelector),
	}
	var pods corev1.PodList
	if err := client.Request(metav1.ListOptions{}).Do(ctx).Into(&pods); err != nil {
		return fmt.Errorf("list its pods: %w", err)
	}
	for i := range pods.Items {
		pod := &pods.Items[i]
		replica := replicaFromPod(pod, callTarget{}, false)
		if owner, _ := podOwner(pod); owner == o.workloadRef && replica.MayBeRunning(time.Now()) {
			return fmt.Errorf("%w: pod %s", orchestrator.ErrReplicaStopping, pod.Name)
		}
	}
	return nil
}
