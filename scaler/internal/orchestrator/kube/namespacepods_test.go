package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestNamespacePodsCountFromStartToExit(t *testing.T) {
	t.Parallel()
	s := &watchSession{sessionCache: newClusterCache("ns")}
	db := s.sessionCache.putObject(testDeployment("db", 1, 1, map[string]string{
		function.AnnotationTCPAllowFrom: "namespace",
	}))
	for _, step := range []struct {
		name                 string
		change               func(*corev1.Pod)
		addresses            int
		isPending, publishes bool
	}{
		{"host network", func(p *corev1.Pod) { p.Spec.HostNetwork = true }, 0, false, false},
		{"scheduled", func(p *corev1.Pod) { p.Status.PodIP = "" }, 0, true, true},
		{"running", func(*corev1.Pod) {}, 1, false, true},
		{"unready", func(p *corev1.Pod) { p.Status.Conditions = nil }, 1, false, false},
		{"finished", func(p *corev1.Pod) { p.Status.Phase = corev1.PodSucceeded }, 0, false, true},
		{"stopping", podtest.DeletedAt(podtest.StartTime), 1, false, true},
		{"another namespace", func(p *corev1.Pod) { p.Namespace = "other"; p.Status.PodIP = "" }, 1, false, false},
		{"address reassigned", func(p *corev1.Pod) { p.Namespace = "other" }, 0, false, true},
	} {
		pod := podtest.New(step.change)
		pod.OwnerReferences = nil
		changed := s.updateClaims(objectName{pod.Namespace, pod.Name}, pod)
		w, _ := s.sessionCache.buildWorkload(db[0])
		got := w.NamespacePods
		if len(got.Addresses) != step.addresses || got.IsPending != step.isPending || (len(changed) > 0) != step.publishes {
			t.Errorf("%s: %+v, changed %v", step.name, got, changed)
		}
	}
}
