package podinfo

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/function"
)

// TemplateHashLabel is the label that the Deployment controller puts on the pods of a ReplicaSet. Its value is also
// the suffix of the ReplicaSet's name.
const TemplateHashLabel = "pod-template-hash"

// RolloutHashLabel is the label with the pod template hash that Argo Rollouts puts on its pods.
const RolloutHashLabel = "rollouts-pod-template-hash"

// JobNameLabel is the label with the name of the SlimFaas job, on a run's Job and its pods.
const JobNameLabel = "slimfaas.io/job"

// Trim is an informer transform that drops every field of a pod that the driver does not read.
func Trim(object any) (any, error) {
	p, ok := object.(*corev1.Pod)
	if !ok {
		return object, nil
	}
	containers := make([]corev1.Container, 0, len(p.Spec.Containers))
	for i := range p.Spec.Containers {
		c := &p.Spec.Containers[i]
		trimmed := corev1.Container{
			Name:           c.Name,
			Ports:          c.Ports,
			ReadinessProbe: c.ReadinessProbe,
			StartupProbe:   c.StartupProbe,
		}
		if c.Lifecycle != nil && c.Lifecycle.PostStart != nil {
			trimmed.Lifecycle = &corev1.Lifecycle{PostStart: &corev1.LifecycleHandler{}} // only its presence matters
		}
		containers = append(containers, trimmed)
	}
	var sidecars []corev1.Container // those that affect readiness or may receive calls
	for i := range p.Spec.InitContainers {
		c := &p.Spec.InitContainers[i]
		if c.ReadinessProbe != nil || c.StartupProbe != nil || (IsSidecar(c) && len(c.Ports) > 0) {
			sidecars = append(sidecars, corev1.Container{
				Name:           c.Name,
				RestartPolicy:  c.RestartPolicy,
				Ports:          c.Ports,
				ReadinessProbe: c.ReadinessProbe,
				StartupProbe:   c.StartupProbe,
			})
		}
	}
	p.Spec = corev1.PodSpec{
		HostNetwork:    p.Spec.HostNetwork,
		Containers:     containers,
		InitContainers: sidecars,
		ReadinessGates: p.Spec.ReadinessGates,
		NodeName:       p.Spec.NodeName,
	}
	p.Status = corev1.PodStatus{
		Phase:                 p.Status.Phase,
		PodIP:                 p.Status.PodIP,
		Reason:                p.Status.Reason,
		Message:               p.Status.Message,
		PodIPs:                p.Status.PodIPs,
		HostIPs:               p.Status.HostIPs,
		Conditions:            trimPodConditions(p.Status.Conditions),
		ContainerStatuses:     trimContainerStatuses(p.Status.ContainerStatuses),
		InitContainerStatuses: trimContainerStatuses(p.Status.InitContainerStatuses),
	}
	if hash := p.Labels[TemplateHashLabel]; hash != "" {
		p.Labels = map[string]string{TemplateHashLabel: hash}
	} else if hash := p.Labels[RolloutHashLabel]; hash != "" {
		p.Labels = map[string]string{RolloutHashLabel: hash}
	} else if job := p.Labels[JobNameLabel]; job != "" {
		p.Labels = map[string]string{JobNameLabel: job}
	} else if revision := p.Labels[appsv1.StatefulSetRevisionLabel]; revision != "" {
		p.Labels = map[string]string{appsv1.StatefulSetRevisionLabel: revision}
	} else {
		p.Labels = nil
	}
	if function.IsFunction(p.Annotations) {
		p.Annotations = functionPodAnnotations
	} else {
		p.Annotations = nil
	}
	return apiclient.TrimMeta(object)
}

// IsSidecar reports whether an init container keeps running beside the main containers.
func IsSidecar(c *corev1.Container) bool {
	return c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
}

func trimPodConditions(conditions []corev1.PodCondition) (kept []corev1.PodCondition) {
	for i := range conditions {
		switch conditions[i].Type {
		case corev1.PodReady, corev1.PodScheduled, corev1.DisruptionTarget:
			kept = append(kept, conditions[i])
		}
	}
	return kept
}

func trimContainerStatuses(statuses []corev1.ContainerStatus) []corev1.ContainerStatus {
	trimmed := make([]corev1.ContainerStatus, 0, len(statuses))
	for i := range statuses {
		trimmed = append(trimmed, corev1.ContainerStatus{
			Name:                 statuses[i].Name,
			State:                statuses[i].State,
			LastTerminationState: statuses[i].LastTerminationState,
			RestartCount:         statuses[i].RestartCount,
			Started:              statuses[i].Started,
		})
	}
	return trimmed
}

// functionPodAnnotations replaces the annotations of every pod that is annotated as a function, so that all
// of them share one map. It is never changed.
var functionPodAnnotations = map[string]string{function.AnnotationFunction: "true"}
