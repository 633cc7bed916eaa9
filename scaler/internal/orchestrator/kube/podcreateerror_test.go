package kube

import (
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The API server's reason for refusing to create pods survives the informer's trimming of the Deployment, and
// is published together with a suggested fix.
func TestPodCreateErrorIncludesRemedy(t *testing.T) {
	t.Parallel()
	for message, remedy := range map[string]string{
		`pods "web-1" is forbidden: error looking up service account ns/ghost: serviceaccount "ghost" not found`: "kubectl -n ns create serviceaccount ghost",
		`pods "web-1" is forbidden: exceeded quota: few, requested: pods=1, used: pods=0, limited: pods=0`:       "kubectl -n ns edit resourcequota few",
		`Internal error occurred: failed calling webhook "check.example.com": connection refused`:                "the webhook check.example.com does not respond",
		`pods "web-1" is forbidden: violates PodSecurity "restricted:latest": seccompProfile`:                    `violates PodSecurity "restricted:latest"`,
	} {
		one := int32(1)
		d := &appsv1.Deployment{
			ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "web", UID: "u"},
			Spec: appsv1.DeploymentSpec{
				Replicas: &one,
				Template: corev1.PodTemplateSpec{
					ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{"SlimFaas/Function": "true"}},
				},
			},
			Status: appsv1.DeploymentStatus{Conditions: []appsv1.DeploymentCondition{
				{Type: appsv1.DeploymentAvailable, Status: corev1.ConditionFalse},
				{Type: appsv1.DeploymentReplicaFailure, Status: corev1.ConditionTrue, Reason: "FailedCreate", Message: message},
			}},
		}
		if _, err := trimDeployment(d); err != nil {
			t.Fatal(err)
		}
		cluster := newClusterCache("ns")
		cluster.putObject(objectFromDeployment(d))
		w, _ := cluster.buildWorkload(workloadRef{"ns", kindDeployment, "web"})
		if !strings.Contains(w.ReplicaCreateError, message) || !strings.Contains(w.ReplicaCreateError, remedy) {
			t.Errorf("%s\nlacks %q", w.ReplicaCreateError, remedy)
		}
	}
}

func TestStatefulSetIsMissingPod(t *testing.T) {
	t.Parallel()
	cluster := newClusterCache("ns")
	o := testStatefulSet("db", "postgres:16")
	o.replicas = 1
	cluster.putObject(o)
	if !cluster.isMissingPod(o.workloadRef) {
		t.Error("isMissingPod = false with 0 of 1 pods")
	}
	scaledToZero := *o
	scaledToZero.replicas = 0
	cluster.putObject(&scaledToZero)
	if cluster.isMissingPod(o.workloadRef) {
		t.Error("isMissingPod = true with 0 replicas")
	}
}
