package kube

import (
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestARefusalSaysWhatEndsIt: what the API server says of pods it refuses is kept through the trimming, with what to write.
func TestARefusalSaysWhatEndsIt(t *testing.T) {
	t.Parallel()
	for message, remedy := range map[string]string{
		`pods "web-1" is forbidden: error looking up service account ns/ghost: serviceaccount "ghost" not found`: "kubectl -n ns create serviceaccount ghost",
		`pods "web-1" is forbidden: exceeded quota: few, requested: pods=1, used: pods=0, limited: pods=0`:       "kubectl -n ns edit resourcequota few",
		`Internal error occurred: failed calling webhook "check.example.com": connection refused`:                "the webhook check.example.com does not answer",
		`pods "web-1" is forbidden: violates PodSecurity "restricted:latest": seccompProfile`:                    `violates PodSecurity "restricted:latest"`,
	} {
		one := int32(1)
		d := &appsv1.Deployment{
			ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "web", UID: "u"},
			Spec: appsv1.DeploymentSpec{Replicas: &one, Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{"SlimFaas/Function": "true"}},
			}},
			Status: appsv1.DeploymentStatus{Conditions: []appsv1.DeploymentCondition{
				{Type: appsv1.DeploymentAvailable, Status: corev1.ConditionFalse},
				{Type: appsv1.DeploymentReplicaFailure, Status: corev1.ConditionTrue, Reason: "FailedCreate", Message: message},
			}},
		}
		if _, err := trimDeployment(d); err != nil {
			t.Fatal(err)
		}
		v := newView("ns")
		v.putObject(objectFromDeployment(d))
		w, _ := v.buildWorkload(ref{"ns", deployment, "web"})
		if !strings.Contains(w.Refusal, message) || !strings.Contains(w.Refusal, remedy) {
			t.Errorf("%s\nlacks %q", w.Refusal, remedy)
		}
	}
}

func TestAStatefulSetLacksAPodWhenItsNextOneMayBeMade(t *testing.T) {
	t.Parallel()
	v := newView("ns")
	o := setOf("db", "postgres:16")
	o.replicas = 1
	v.putObject(o)
	if !v.isMissingPod(o.ref) {
		t.Error("it has none of its pods, and lacks none")
	}
	asleep := *o
	asleep.replicas = 0
	v.putObject(&asleep)
	if v.isMissingPod(o.ref) {
		t.Error("it sleeps, and lacks a pod")
	}
}
