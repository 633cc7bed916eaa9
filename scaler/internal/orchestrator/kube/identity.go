package kube

import (
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// updateClaims records the addresses of a pod, which is nil after its deletion. It publishes the job runs that this
// affects, and returns the workloads. The caller holds mu.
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
			s.republishRuns(controller.Name)
		}
	}
	return appendMissing(changed, s.sessionCache.updateNamespacePod(name, pod))
}

// republishRuns publishes the named runs again, or all runs if none is named.
func (d *Driver) republishRuns(names ...string) {
	d.runMu.Lock()
	defer d.runMu.Unlock()
	if d.activeJobWatch == nil {
		return
	}
	for name := range d.activeJobWatch.pods {
		if d.activeJobWatch.hasRun(name) && (len(names) == 0 || slices.Contains(names, name)) {
			d.activeJobWatch.publishRun(name)
		}
	}
}

// podsOfRun returns a run's pods, sorted by name. A stopping pod and its replacement may run at the same time. The
// caller holds runMu.
func (s *jobWatchSession) podsOfRun(namespace, name string) (pods []*corev1.Pod) {
	for _, podName := range slices.Sorted(maps.Keys(s.pods[name])) {
		if pod := s.pods[name][podName]; pod.Namespace == namespace {
			pods = append(pods, pod)
		}
	}
	return pods
}
