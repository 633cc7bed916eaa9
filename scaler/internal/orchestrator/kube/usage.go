package kube

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

var _ orchestrator.Meter = (*Driver)(nil)

// Usage implements orchestrator.Meter. It reports resource requests, because they are the capacity that pods
// reserve and the watches already have them. Sleeping functions are included, and functions without requests
// are omitted.
func (d *Driver) Usage(context.Context) (orchestrator.Usage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.view == nil {
		return orchestrator.Usage{}, nil
	}
	return d.view.usage(), nil
}

func (v *view) usage() orchestrator.Usage {
	usage := orchestrator.Usage{Replicas: map[string]orchestrator.Resources{}}
	for r, o := range v.objects {
		if o.requests != (podRequests{}) && function.IsFunction(o.annotations) {
			usage.Replicas[r.key()] = o.requests.toResources()
		}
	}
	var own podRequests
	for _, requested := range v.ownRequests {
		own.bytes, own.millicores = own.bytes+requested.bytes, own.millicores+requested.millicores
	}
	if own != (podRequests{}) {
		usage.Own = own.toResources()
	}
	return usage
}

// putOwnPod records the requests of one of SlimFaas's own pods while it is running.
func (v *view) putOwnPod(pod *corev1.Pod) {
	delete(v.ownRequests, pod.Name)
	if pod.Status.Phase == corev1.PodRunning {
		v.ownRequests[pod.Name] = requestsOf(&pod.Spec)
	}
}

// podRequests is the memory and CPU that a pod requests.
type podRequests struct{ bytes, millicores int64 }

func (r podRequests) toResources() orchestrator.Resources {
	return orchestrator.Resources{Memory: r.bytes, Cores: float64(r.millicores) / 1000, Requested: true}
}

func requestsOf(pod *corev1.PodSpec) podRequests {
	all := sumRequests(pod)
	if all == nil {
		return podRequests{}
	}
	return podRequests{bytes: all.Requests.Memory().Value(), millicores: all.Requests.Cpu().MilliValue()}
}

// sumRequests returns a running pod's requests in the form of pod-level requests, or nil if it has none.
// Unless the pod sets pod-level requests, they are the sum over its containers and sidecars. A limit without
// a request counts as a request, as it does for the API server.
func sumRequests(pod *corev1.PodSpec) *corev1.ResourceRequirements {
	sum := corev1.ResourceList{}
	for _, name := range []corev1.ResourceName{corev1.ResourceMemory, corev1.ResourceCPU} {
		add := func(resources *corev1.ResourceRequirements) {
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
			add(&pod.Containers[i].Resources)
		}
		for i := range pod.InitContainers {
			if c := &pod.InitContainers[i]; isSidecar(c) {
				add(&c.Resources)
			}
		}
		if podLevel := pod.Resources; podLevel != nil {
			if amount, ok := podLevel.Requests[name]; ok {
				sum[name] = amount
			} else if _, ok := sum[name]; !ok {
				add(podLevel)
			}
		}
	}
	if len(sum) == 0 {
		return nil
	}
	return &corev1.ResourceRequirements{Requests: sum}
}
