package kube

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// updateClaims records the addresses of a pod, which is nil after its deletion. It publishes the job runs that this
// affects, and returns the workloads. The caller holds view.mu.
func (s *watchSession) updateClaims(name objectName, pod *corev1.Pod) (changed []workloadRef) {
	claimant := types.NamespacedName{
		Namespace: name.namespace,
		Name:      name.name,
	}
	for _, rival := range s.sessionCache.claims.Update(time.Now(), claimant, pod) {
		changed = appendMissing(changed, s.sessionCache.updateNamespacePod(objectName{rival.Namespace, rival.Name}, rival))
		if owner, ok := podOwner(rival); ok {
			changed = append(changed, owner)
		} else if controller := metav1.GetControllerOfNoCopy(rival); controller != nil && controller.Kind == kindJob {
			s.jobs.RepublishRun(controller.Name)
		}
	}
	return appendMissing(changed, s.sessionCache.updateNamespacePod(name, pod))
}
