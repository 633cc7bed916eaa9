package kube

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/shared/function"
)

const (
	// podSliceLabel marks the slices that lead directly to a workload's pods.
	podSliceLabel = "slimfaas.io/direct"
	// handoverLabel identifies the handover that wrote a slice, so that a repeated one writes it again.
	handoverLabel = "slimfaas.io/handover"
	// functionLabel records that the Service's workload was seen as a function. Only then may the Service follow the
	// pods of a workload that is none. Earlier releases kept such a Service closed, and never wrote this label.
	functionLabel          = "slimfaas.io/function-hash"
	invalidFunctionRefusal = "is an invalid function"
)

func isPodSlice(slice *discoveryv1.EndpointSlice) bool { return slice.Labels[podSliceLabel] != "" }

// functionHash returns the value of functionLabel. The workload's name itself may be too long for a label.
func (s *routedService) functionHash() string {
	sum := sha256.Sum256([]byte(s.target.name))
	return hex.EncodeToString(sum[:8])
}

// handoverOf returns the handoverLabel of a slice that is handed over, or "". One that was taken back keeps the label.
func handoverOf(slice *discoveryv1.EndpointSlice) string {
	if !isManagedByKubernetes(slice) {
		return ""
	}
	return slice.Labels[handoverLabel]
}

// findDirectAccessRefusal returns why a Service must not lead directly to o's pods, or "". old is the previous
// version of o, or nil.
func findDirectAccessRefusal(old, o *workloadObject) string {
	if old != nil && maps.Equal(old.annotations, o.annotations) {
		return old.directAccessRefusal
	}
	if function.IsFunction(o.annotations) {
		if _, problems := function.Parse(o.name, o.annotations); len(problems) > 0 {
			return invalidFunctionRefusal
		}
	}
	return function.DirectAccessRefusal(o.annotations)
}

// targetOf returns the workload that a Service names, or nil. A function takes precedence, and then a Deployment.
func (cluster *clusterCache) targetOf(s *routedService) (target *workloadObject) {
	for _, ref := range cluster.routing.targetsOf(s.objectName) {
		o := cluster.workloads[ref]
		if o != nil && function.IsFunction(o.annotations) {
			return o
		}
		target = cmp.Or(target, o)
	}
	return target
}

// podSlices returns the slices that lead a Service to the ready pods of target, which may be nil. A named targetPort
// may have different numbers during a rollout, and each number needs its own slice.
func (cluster *clusterCache) podSlices(s *routedService, target *workloadObject) []*discoveryv1.EndpointSlice {
	if target == nil {
		return nil
	}
	pods := cluster.readyPods(target)
	var result []*discoveryv1.EndpointSlice
	for i := range s.ports {
		for _, family := range s.families {
			for port, endpoints := range podEndpoints(pods, &s.ports[i], family) {
				slice := cluster.routing.newSlice(s, &s.ports[i], family, port)
				slice.Name = fmt.Sprintf("%s.%d.slimfaas", strings.TrimSuffix(slice.Name, ".slimfaas"), port)
				slice.Labels[podSliceLabel] = "true"
				slice.Endpoints = endpoints[:min(len(endpoints), maxSliceEndpoints)]
				result = append(result, slice)
			}
		}
	}
	return result
}

// readyPods returns a workload's ready pods that are not terminating, sorted by name.
func (cluster *clusterCache) readyPods(o *workloadObject) (ready []*corev1.Pod) {
	pods := cluster.podsByOwner[o.workloadRef]
	for _, name := range slices.Sorted(maps.Keys(pods)) {
		pod := pods[name].pod
		condition := podinfo.Condition(pod, corev1.PodReady)
		isReady := condition != nil && condition.Status == corev1.ConditionTrue
		if isReady && pod.DeletionTimestamp == nil && !podinfo.HasExited(pod) {
			ready = append(ready, pod)
		}
	}
	return ready
}

// podEndpoints returns the pods' endpoints for a port of a Service, by the number of its targetPort.
func podEndpoints(
	pods []*corev1.Pod, servicePort *corev1.ServicePort, family discoveryv1.AddressType,
) map[int][]discoveryv1.Endpoint {
	byPort := map[int][]discoveryv1.Endpoint{}
	for _, pod := range pods {
		port := targetPortOf(pod, servicePort)
		address := addressOfFamily(pod.Status.PodIPs, family)
		if port == 0 || address == "" {
			continue
		}
		endpoint := discoveryv1.Endpoint{
			Addresses:  []string{address},
			Conditions: discoveryv1.EndpointConditions{Ready: new(true), Serving: new(true), Terminating: new(false)},
			TargetRef:  &corev1.ObjectReference{Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
		}
		if pod.Spec.NodeName != "" {
			endpoint.NodeName = &pod.Spec.NodeName
		}
		byPort[port] = append(byPort[port], endpoint)
	}
	return byPort
}

// addressOfFamily returns a pod's address of a family, or "".
func addressOfFamily(addresses []corev1.PodIP, family discoveryv1.AddressType) string {
	for _, podIP := range addresses {
		ip, err := netip.ParseAddr(podIP.IP)
		if err == nil && ip.Is4() == (family == discoveryv1.AddressTypeIPv4) {
			return podIP.IP
		}
	}
	return ""
}

// targetPortOf returns a Service port's targetPort as a number, or 0 if it is a name that the pod lacks.
func targetPortOf(pod *corev1.Pod, p *corev1.ServicePort) int {
	if p.TargetPort.Type != intstr.String {
		return int(cmp.Or(p.TargetPort.IntVal, p.Port))
	}
	for _, containers := range [][]corev1.Container{pod.Spec.Containers, pod.Spec.InitContainers} {
		for i := range containers {
			for _, declared := range containers[i].Ports {
				if declared.Name == p.TargetPort.StrVal && declared.Protocol == p.Protocol {
					return int(declared.ContainerPort)
				}
			}
		}
	}
	return 0
}
