package kube

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

func TestReplicaHasStartTimeOfItsContainer(t *testing.T) {
	t.Parallel()
	pod, startedAt := podtest.New(), time.Unix(1000, 0)
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
		Name:  pod.Spec.Containers[0].Name,
		State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(startedAt)}},
	}}
	trimmed, err := podinfo.Trim(pod)
	if err != nil {
		t.Fatal(err)
	}
	if got := replicaFromPodWithoutHints(trimmed.(*corev1.Pod)).StartedAt; !got.Equal(startedAt) {
		t.Errorf("it started at %v, want %v", got, startedAt)
	}
}
