// Package podtest builds pods for the tests of the Kubernetes driver.
package podtest

import (
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// StartTime is when the container of New started.
var StartTime = time.Date(2026, 11, 29, 12, 0, 0, 0, time.UTC)

// New returns a ready pod of the Deployment web at 10.0.0.1:8080, with the modifiers applied.
func New(modifiers ...func(*corev1.Pod)) *corev1.Pod {
	isController := true
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:       "ns",
			Name:            "web-5d9f-abcde",
			UID:             "u1",
			Labels:          map[string]string{appsv1.DefaultDeploymentUniqueLabelKey: "5d9f"},
			OwnerReferences: []metav1.OwnerReference{{Kind: "ReplicaSet", Name: "web-5d9f", Controller: &isController}},
		},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{
			Name: "web", Ports: []corev1.ContainerPort{{ContainerPort: 8080}},
			ReadinessProbe: &corev1.Probe{
				ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/health", Port: intstr.FromInt32(8080)}},
			},
		}}},
		Status: corev1.PodStatus{
			Phase: corev1.PodRunning,
			PodIP: "10.0.0.1",
			Conditions: []corev1.PodCondition{
				{Type: corev1.PodReady, Status: corev1.ConditionTrue}, {Type: corev1.PodScheduled, Status: corev1.ConditionTrue},
			},
			ContainerStatuses: []corev1.ContainerStatus{
				{
					Name: "web", State: corev1.ContainerState{
						Running: &corev1.ContainerStateRunning{StartedAt: metav1.NewTime(StartTime)},
					},
				},
			},
		},
	}
	for _, modify := range modifiers {
		modify(p)
	}
	return p
}

// DeletedAt returns a modifier that deletes a pod, with a grace period of 30 s.
func DeletedAt(when time.Time) func(*corev1.Pod) {
	return func(p *corev1.Pod) {
		p.DeletionTimestamp = new(metav1.NewTime(when.Add(30 * time.Second)))
		p.DeletionGracePeriodSeconds = new(int64(30))
	}
}
