package kube

import (
	"fmt"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

// rolloutPod returns a pod of the function web. description is "REVISION:STATE".
func rolloutPod(kind string, index int, description string) *corev1.Pod {
	revision, state, _ := strings.Cut(description, ":")
	pod := podtest.New()
	pod.Name = fmt.Sprint("web-", index)
	pod.Labels[podinfo.TemplateHashLabel] = revision
	pod.OwnerReferences[0].Name = "web-" + revision
	if kind == kindStatefulSet {
		pod.Labels = map[string]string{appsv1.StatefulSetRevisionLabel: revision}
		pod.OwnerReferences[0].Kind = kind
		pod.OwnerReferences[0].Name = "web"
	}
	switch state {
	case "unready":
		pod.Status.Conditions = nil
	case "terminating":
		pod.DeletionTimestamp = new(metav1.Now())
	case "unschedulable":
		pod.Status.Conditions = []corev1.PodCondition{
			{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable},
		}
	}
	return trimmed(podinfo.Trim, pod)
}

func TestRolloutKeepsFunctionAwakeWhileOnlyOldPodsAreReady(t *testing.T) {
	t.Parallel()
	const (
		halfway = "replicas: 2, updatedReplicas: 1"
		toV2    = "updateRevision: v2"
	)
	for _, c := range []struct {
		kind, spec, status, pods string
		want                     bool
	}{
		{kindDeployment, "", halfway, "v1:ready v2:unready", true},
		{kindDeployment, "paused: true", halfway, "v1:ready v2:unready", true},
		{kindDeployment, "", halfway, "v1:ready", true},       // the watch of pods lags
		{kindDeployment, "", "replicas: 1", "v1:ready", true}, // new pods are refused
		{kindDeployment, "", "replicas: 2", "v0:ready v1:ready", true},
		{kindDeployment, "", "replicas: 3, updatedReplicas: 2", "v1:ready v2:unready v2:unschedulable", true},
		{kindDeployment, "", halfway, "v1:ready v2:unschedulable", false},
		{kindDeployment, "", halfway, "v1:ready v2:ready", false},
		{kindDeployment, "", halfway, "v1:unready v2:unready", false},
		{kindDeployment, "paused: true", "replicas: 1", "v1:ready", false},
		{kindDeployment, "", "replicas: 1, updatedReplicas: 1", "v1:ready v2:terminating", false}, // undone
		{kindDeployment, "", "replicas: 2, updatedReplicas: 2", "v1:ready v1:unready", false},
		{kindStatefulSet, "", toV2, "v1:ready v2:unready", true},
		{kindStatefulSet, "", toV2, "v1:ready v1:terminating", true},
		{kindStatefulSet, "", toV2, "v1:ready v2:unschedulable", false},
		{kindStatefulSet, "", toV2, "v1:unready v2:ready", false},
		{kindStatefulSet, "", toV2, "v2:ready", false},
		{kindStatefulSet, "updateStrategy: {type: OnDelete}", toV2, "v1:ready", false},
		{kindStatefulSet, "updateStrategy: {rollingUpdate: {partition: 1}}", toV2, "v1:ready", false},
	} {
		cluster := newClusterCache("ns")
		cluster.putObject(watchedObject(t, c.kind, c.spec, c.status))
		for i, description := range strings.Fields(c.pods) {
			cluster.putPod(rolloutPod(c.kind, i, description))
		}
		if w := cluster.buildWorkloads()[0]; (w.StayAwakeReason != "") != c.want || w.NoScaleDownReason != "" {
			t.Errorf("%+v: the reasons are %q and %q", c, w.StayAwakeReason, w.NoScaleDownReason)
		}
	}
}

func TestServiceWithSelectorKeepsItsTargetAwake(t *testing.T) {
	t.Parallel()
	f := newRoutingFixture(21000)
	f.routing.portRange = nil // the rule also holds where no Service may be routed
	d := &Driver{view: &clusterView{cluster: f.clusterCache}}
	f.addService("ns", "shop", corev1.ServiceSpec{Selector: map[string]string{"app": "web"}})
	if w := f.workload(); !strings.Contains(w.StayAwakeReason, "Service shop") || w.NoScaleDownReason != "" {
		t.Errorf("the reasons are %q and %q", w.StayAwakeReason, w.NoScaleDownReason)
	}
	if got := d.ServicesWithSelector(); len(got) != 1 || got[0].Name != "ns/shop" || got[0].Problem == "" {
		t.Errorf("got %+v, want a problem of ns/shop", got)
	}
	f.addService("ns", "shop", corev1.ServiceSpec{})
	if reason := f.workload().StayAwakeReason; reason != "" || len(d.ServicesWithSelector()) > 0 {
		t.Errorf("without a selector: %q, %+v", reason, d.ServicesWithSelector())
	}
}
