package kube

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

func (cluster *clusterCache) usage() orchestrator.Usage {
	usage := orchestrator.Usage{PerReplica: map[string]orchestrator.Resources{}}
	for r, o := range cluster.workloads {
		if o.resourceRequests != (podResourceRequests{}) && function.IsFunction(o.annotations) {
			usage.PerReplica[r.key()] = o.resourceRequests.toResources()
		}
	}
	var slimfaasTotal podResourceRequests
	for _, requests := range cluster.ownPodRequests {
		slimfaasTotal.memoryBytes = slimfaasTotal.memoryBytes + requests.memoryBytes
		slimfaasTotal.millicores = slimfaasTotal.millicores + requests.millicores
	}
	if slimfaasTotal != (podResourceRequests{}) {
		usage.SlimFaasTotal = slimfaasTotal.toResources()
	}
	return usage
}

// putOwnPod records the resource requests of one of SlimFaas's own pods while it is running.
func (cluster *clusterCache) putOwnPod(pod *corev1.Pod) {
	delete(cluster.ownPodRequests, pod.Name)
	if pod.Status.Phase == corev1.PodRunning {
		cluster.ownPodRequests[pod.Name] = resourceRequestsOf(&pod.Spec)
	}
}

// podResourceRequests is the memory and CPU that a pod requests.
type podResourceRequests struct{ memoryBytes, millicores int64 }

func (r podResourceRequests) toResources() orchestrator.Resources {
	return orchestrator.Resources{
		MemoryBytes:          r.memoryBytes,
		Cores:                float64(r.millicores) / 1000,
		FromResourceRequests: true,
	}
}

func resourceRequestsOf(pod *corev1.PodSpec) podResourceRequests {
	total := sumRequests(pod)
	if total == nil {
		return podResourceRequests{}
	}
	return podResourceRequests{memoryBytes: total.Requests.Memory().Value(), millicores: total.Requests.Cpu().MilliValue()}
}

// sumRequests returns a running pod's requests in the form of pod-level requests, or nil if it has none.
// Unless the pod sets pod-level requests, they are the sum over its containers and sidecars. A limit without
// a request counts as a request, as it does for the API server.
func sumRequests(pod *corev1.PodSpec) *corev1.ResourceRequirements {
	sum := corev1.ResourceList{}
	for _, name := range []corev1.ResourceName{corev1.ResourceMemory, corev1.ResourceCPU} {
		addRequest := func(resources *corev1.ResourceRequirements) {
			amount, ok := resources.Requests[name]
			if !ok {
				amount, ok = resources.Limits[name]
			}
			if ok {
				total := sum[name]
				total.Add(amount)
				sum[name] = total
			}
		}
		for i := range pod.Containers {
			addRequest(&pod.Containers[i].Resources)
		}
		for i := range pod.InitContainers {
			if c := &pod.InitContainers[i]; podinfo.IsSidecar(c) {
				addRequest(&c.Resources)
			}
		}
		if podLevel := pod.Resources; podLevel != nil {
			if amount, ok := podLevel.Requests[name]; ok {
				sum[name] = amount
			} else if _, ok := sum[name]; !ok {
				addRequest(podLevel)
			}
		}
	}
	if len(sum) == 0 {
		return nil
	}
	return &corev1.ResourceRequirements{Requests: sum}
}
