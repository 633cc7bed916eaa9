package kube

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

// The functions in this file are informer transforms that drop every field the driver does not read. Without
// them, the pods of a large installation (6,000 pods) alone would exceed the scaler's memory limit.

func trimDeployment(object any) (any, error) {
	if d, ok := object.(*appsv1.Deployment); ok {
		d.Spec = appsv1.DeploymentSpec{
			Replicas:                d.Spec.Replicas,
			ProgressDeadlineSeconds: d.Spec.ProgressDeadlineSeconds,
			Template:                trimTemplate(&d.Spec.Template),
			Paused:                  d.Spec.Paused,
			Selector:                oldPodSelector(&d.Spec),
		}
		if d.Spec.Selector != nil {
			d.Spec.Strategy.Type = appsv1.RecreateDeploymentStrategyType // stands in for the dropped volumes
		}
		d.Status = appsv1.DeploymentStatus{
			Replicas:        d.Status.Replicas,
			UpdatedReplicas: d.Status.UpdatedReplicas,
			Conditions:      trimDeploymentConditions(d.Status.Conditions),
		}
		trimWorkloadMeta(&d.ObjectMeta)
		return d, nil
	}
	return apiclient.TrimMeta(object)
}

// trimDeploymentConditions keeps only ReplicaFailure, which explains why pods cannot be created. The other
// conditions change with every pod.
func trimDeploymentConditions(conditions []appsv1.DeploymentCondition) (kept []appsv1.DeploymentCondition) {
	for i := range conditions {
		if conditions[i].Type == appsv1.DeploymentReplicaFailure {
			kept = append(kept, conditions[i])
		}
	}
	return kept
}

func trimStatefulSet(object any) (any, error) {
	if s, ok := object.(*appsv1.StatefulSet); ok {
		s.Spec = appsv1.StatefulSetSpec{
			Replicas:                             s.Spec.Replicas,
			PodManagementPolicy:                  s.Spec.PodManagementPolicy,
			Template:                             trimTemplate(&s.Spec.Template),
			PersistentVolumeClaimRetentionPolicy: s.Spec.PersistentVolumeClaimRetentionPolicy,
			UpdateStrategy:                       s.Spec.UpdateStrategy,
		}
		s.Status = appsv1.StatefulSetStatus{UpdateRevision: s.Status.UpdateRevision}
		trimWorkloadMeta(&s.ObjectMeta)
		return s, nil
	}
	return apiclient.TrimMeta(object)
}

func trimTemplate(t *corev1.PodTemplateSpec) corev1.PodTemplateSpec {
	var containers []corev1.Container
	for i := range t.Spec.Containers {
		containers = append(containers, corev1.Container{Name: t.Spec.Containers[i].Name, Image: t.Spec.Containers[i].Image})
	}
	if len(containers) > 0 {
		containers[0].Ports = namedPorts(&t.Spec) // which container has a port does not matter
	}
	annotations := apiclient.RelevantAnnotations(nil, t.Annotations)
	annotations[templateHashKey] = templateHash(t)
	return corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{Annotations: annotations, Labels: t.Labels},
		Spec:       corev1.PodSpec{Containers: containers, Resources: sumRequests(&t.Spec), HostNetwork: t.Spec.HostNetwork},
	}
}

func trimService(object any) (any, error) {
	if s, ok := object.(*corev1.Service); ok {
		s.Spec = corev1.ServiceSpec{
			Type:            s.Spec.Type,
			Selector:        s.Spec.Selector,
			Ports:           s.Spec.Ports,
			ClusterIP:       s.Spec.ClusterIP,
			IPFamilies:      s.Spec.IPFamilies,
			SessionAffinity: s.Spec.SessionAffinity,
		}
		s.Status = corev1.ServiceStatus{}
		var annotations map[string]string
		if target, ok := s.Annotations[function.AnnotationTargetFunction]; ok {
			annotations = map[string]string{function.AnnotationTargetFunction: target}
		}
		s.Labels = nil
		s.Annotations = annotations
	}
	return apiclient.TrimMeta(object)
}

// trimOwnPod is podinfo.Trim for SlimFaas's own pods, of which it also keeps the resource requests and what
// EndpointSlices need.
func trimOwnPod(object any) (any, error) {
	p, ok := object.(*corev1.Pod)
	if !ok {
		return object, nil
	}
	requests := sumRequests(&p.Spec)
	labels := map[string]string{componentLabel: p.Labels[componentLabel]}
	_, err := podinfo.Trim(p)
	p.Spec.Resources = requests
	p.Labels = labels
	return p, err
}
