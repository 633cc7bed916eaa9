package kube

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// callTarget is the container and port of a pod to which a function's requests (calls) are sent.
type callTarget struct {
	container  *corev1.Container // nil if the pod has no containers
	port       uint32            // 0 if no port was found
	portSource string            // tells users where port came from
}

// portHints is the information outside a pod that helps to choose its callTarget.
type portHints struct {
	annotatedPort      uint32         // from SlimFaas/Port; 0 if unset
	services           []*servicePort // ports of the Services that select the pod, best first
	templateContainers []string       // container names in the workload's template; empty if unknown
}

// chooseTarget chooses the port that receives a pod's calls. The first of these rules that yields a port
// wins:
//
//  1. SlimFaas/Port
//  2. the target port of a Service that selects the pod
//  3. a container port named http, web or http-…
//  4. the port of an HTTP readiness probe
//  5. the first container port
//
// The last three consider only the containers in the workload's template. The others were injected, for
// example by a service mesh, and their ports are not the application's.
func (h portHints) chooseTarget(pod *corev1.Pod) callTarget {
	if h.annotatedPort != 0 {
		return callTarget{containerForPort(pod, h.appContainers(pod), h.annotatedPort), h.annotatedPort, "SlimFaas/Port"}
	}
	appContainers := h.appContainers(pod)
	for _, s := range h.services {
		if port, source := s.resolveTargetPort(pod); port != 0 {
			return callTarget{containerForPort(pod, appContainers, port), port, source}
		}
	}
	for _, rule := range []func(*corev1.Container) (uint32, string){portByName, portByNamePrefix, portByProbe, firstPort} {
		for _, c := range appContainers {
			if port, source := rule(c); port != 0 {
				return callTarget{c, port, source + " of container " + c.Name}
			}
		}
	}
	if len(appContainers) == 0 {
		return callTarget{}
	}
	return callTarget{container: appContainers[0]}
}

// appContainers returns the pod's containers that are in the workload's template, or all of them if none
// matches.
func (h portHints) appContainers(pod *corev1.Pod) []*corev1.Container {
	var appContainers, allContainers []*corev1.Container
	for i := range pod.Spec.Containers {
		c := &pod.Spec.Containers[i]
		allContainers = append(allContainers, c)
		if slices.Contains(h.templateContainers, c.Name) {
			appContainers = append(appContainers, c)
		}
	}
	if len(appContainers) == 0 {
		return allContainers
	}
	return appContainers
}

// containerForPort returns the container that declares port or is probed on it, or else the first of
// appContainers.
func containerForPort(pod *corev1.Pod, appContainers []*corev1.Container, port uint32) *corev1.Container {
	for i := range pod.Spec.Containers {
		if c := &pod.Spec.Containers[i]; slices.Contains(tcpPorts(c), port) {
			return c
		}
	}
	for _, c := range appContainers {
		if probePort, _ := portByProbe(c); probePort == port {
			return c
		}
	}
	if len(appContainers) == 0 {
		return nil
	}
	return appContainers[0]
}

// portByName, portByNamePrefix, portByProbe and firstPort are the container rules of chooseTarget. Each returns a
// port and a description of its source, or 0.
func portByName(c *corev1.Container) (uint32, string) {
	return findNamedPort(c, func(name string) bool { return name == "http" || name == "web" })
}

func portByNamePrefix(c *corev1.Container) (uint32, string) {
	return findNamedPort(c, func(name string) bool { return strings.HasPrefix(name, "http-") })
}

func findNamedPort(c *corev1.Container, matches func(name string) bool) (uint32, string) {
	for _, p := range c.Ports {
		if n := tcpPortNumber(p.Protocol, p.ContainerPort); n != 0 && matches(p.Name) {
			return n, "port " + p.Name
		}
	}
	return 0, ""
}

// istioProbePrefix starts the path of a readiness probe that Istio has redirected to its sidecar.
const istioProbePrefix = "/app-health/"

func portByProbe(c *corev1.Container) (uint32, string) {
	if c.ReadinessProbe == nil || c.ReadinessProbe.HTTPGet == nil ||
		strings.HasPrefix(c.ReadinessProbe.HTTPGet.Path, istioProbePrefix) {
		return 0, ""
	}
	return portNumber(c, c.ReadinessProbe.HTTPGet.Port), "readiness probe"
}

func firstPort(c *corev1.Container) (uint32, string) {
	if ports := tcpPorts(c); len(ports) > 0 {
		return ports[0], "first port"
	}
	return 0, ""
}

func tcpPorts(c *corev1.Container) (ports []uint32) {
	for _, p := range c.Ports {
		if n := tcpPortNumber(p.Protocol, p.ContainerPort); n != 0 {
			ports = append(ports, n)
		}
	}
	return ports
}

// tcpPortNumber returns number if it is a valid TCP port, and otherwise 0.
func tcpPortNumber(protocol corev1.Protocol, number int32) uint32 {
	if (protocol != "" && protocol != corev1.ProtocolTCP) || number < 1 || number > math.MaxUint16 {
		return 0
	}
	return uint32(number)
}

// podPorts returns the TCP ports of a pod, starting with callPort, which receives the calls. It returns nil
// if callPort is 0.
func podPorts(pod *corev1.Pod, callPort uint32) []uint32 {
	if callPort == 0 {
		return nil
	}
	ports := []uint32{callPort}
	for i := range pod.Spec.Containers {
		for _, port := range tcpPorts(&pod.Spec.Containers[i]) {
			if !slices.Contains(ports, port) {
				ports = append(ports, port)
			}
		}
	}
	return ports
}

// servicePort is one port of a Service, together with the Service's selector. It is immutable.
type servicePort struct {
	namespace, name string
	selector        map[string]string
	port            corev1.ServicePort
	rank            int // see portRank
}

// candidatePorts returns the ports of a Service that may lead to the application.
func candidatePorts(s *corev1.Service) (candidates []*servicePort) {
	for _, p := range s.Spec.Ports {
		if rank := portRank(p); rank != excludedRank {
			candidates = append(candidates, &servicePort{s.Namespace, s.Name, s.Spec.Selector, p, rank})
		}
	}
	return candidates
}

// excludedRank is the rank of a port that cannot be the application's.
const excludedRank = -1

// portRank ranks a Service port: the lower the rank, the more likely it is the application's. Functions are called
// without TLS, so HTTPS ports rank after HTTP ports.
func portRank(p corev1.ServicePort) int {
	isHTTPS := strings.HasPrefix(p.Name, "https") || p.Port == 443
	switch {
	case tcpPortNumber(p.Protocol, p.Port) == 0 || slices.Contains([]string{"metrics", "prometheus", "admin"}, p.Name):
		return excludedRank
	case !isHTTPS && (p.Name == "http" || p.Name == "web"):
		return 0
	case !isHTTPS && strings.HasPrefix(p.Name, "http"):
		return 1
	case p.Port == 80:
		return 2
	case isHTTPS:
		return 3
	default:
		return 4
	}
}

// selects reports whether the Service selects pods with these labels.
func (s *servicePort) selects(labels map[string]string) bool {
	for key, value := range s.selector {
		if actual, ok := labels[key]; !ok || actual != value {
			return false
		}
	}
	return true
}

// resolveTargetPort returns the pod's port that the Service forwards to, and a description of its source. The
// port is 0 if the Service targets a port name that the pod lacks.
func (s *servicePort) resolveTargetPort(pod *corev1.Pod) (port uint32, source string) {
	source = fmt.Sprintf("port %s of Service %s", cmp.Or(s.port.Name, fmt.Sprint(s.port.Port)), s.name)
	targetPort := s.port.TargetPort
	switch {
	case targetPort.Type == intstr.String:
		// Match by name and protocol as kube-proxy does. Sidecars (init containers) are searched too, after
		// the main containers, because the Service may target an authenticating proxy in one.
		for _, containers := range [][]corev1.Container{pod.Spec.Containers, pod.Spec.InitContainers} {
			for i := range containers {
				for _, p := range containers[i].Ports {
					if port := tcpPortNumber(p.Protocol, p.ContainerPort); p.Name == targetPort.StrVal && port != 0 {
						return port, source
					}
				}
			}
		}
		return 0, ""
	case targetPort.IntVal == 0:
		return tcpPortNumber("", s.port.Port), source
	default:
		return tcpPortNumber("", targetPort.IntVal), source
	}
}

// sortByPreference sorts the ports of the Service named like the workload first, and the rest by rank.
func sortByPreference(workload string, ports []*servicePort) {
	nameRank := func(s *servicePort) int {
		if s.name == workload {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(ports, func(a, b *servicePort) int {
		return cmp.Or(cmp.Compare(nameRank(a), nameRank(b)), cmp.Compare(a.rank, b.rank), cmp.Compare(a.name, b.name))
	})
}
