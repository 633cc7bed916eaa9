package kube

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// servicesGuide is the page that explains how to route a Service through the edges.
const servicesGuide = "docs/guides/kubernetes-services.md"

// objectName names an object of a known kind.
type objectName struct{ namespace, name string }

// routedService is a Service with the SlimFaas/TargetFunction annotation. It is immutable.
type routedService struct {
	objectName
	uid      types.UID
	target   objectName // the workload that the annotation names
	refusal  string     // why the Service cannot be routed, or empty
	families []discoveryv1.AddressType
	ports    []corev1.ServicePort

	hasSelector bool
	warnings    []string // about settings that work differently through the edges
}

// newRoutedService returns nil for a Service without the annotation.
func newRoutedService(s *corev1.Service) *routedService {
	target, isAnnotated := s.Annotations[function.AnnotationTargetFunction]
	if !isAnnotated {
		return nil
	}
	routed := &routedService{
		objectName: objectName{s.Namespace, s.Name},
		uid:        s.UID,
		ports:      s.Spec.Ports,
		// With several namespaces, users know the function as name.namespace.
		target:      objectName{s.Namespace, strings.TrimSuffix(strings.TrimSpace(target), "."+s.Namespace)},
		refusal:     serviceRefusal(&s.Spec),
		hasSelector: len(s.Spec.Selector) > 0,
		warnings:    serviceWarnings(s),
	}
	for _, family := range s.Spec.IPFamilies {
		routed.families = append(routed.families, discoveryv1.AddressType(family))
	}
	if len(routed.families) == 0 {
		routed.families = []discoveryv1.AddressType{discoveryv1.AddressTypeIPv4}
	}
	return routed
}

func serviceWarnings(s *corev1.Service) []string {
	var ports []function.ServicePort
	for i := range s.Spec.Ports {
		if p := &s.Spec.Ports[i]; isTCPPort(p) {
			ports = append(ports, function.ServicePort{
				Port:               int(p.Port),
				Name:               p.Name,
				AppProtocol:        *cmp.Or(p.AppProtocol, new("")),
				HasNamedTargetPort: p.TargetPort.Type == intstr.String,
			})
		}
	}
	return function.RoutedServiceWarnings(s.Name, string(s.Spec.SessionAffinity), ports)
}

// serviceRefusal returns why a Service cannot be routed through the edges, or "" if it can.
func serviceRefusal(spec *corev1.ServiceSpec) string {
	switch {
	case spec.Type == corev1.ServiceTypeExternalName:
		return "an ExternalName Service has no endpoints; use the type ClusterIP"
	case spec.ClusterIP == corev1.ClusterIPNone:
		return "it is headless, so callers would connect to an edge's address on the Service's own port, " +
			"on which edges do not listen; annotate a Service that has a cluster IP instead"
	case len(spec.Selector) > 0:
		return "it " + selectorProblem + "; remove one of them"
	}
	return ""
}

func isHTTPPort(p *corev1.ServicePort) bool {
	if p.AppProtocol == nil {
		return function.IsHTTPServicePort(p.Name, "")
	}
	return function.IsHTTPServicePort(p.Name, *p.AppProtocol)
}

func isTCPPort(p *corev1.ServicePort) bool { return tcpPortNumber(p.Protocol, p.Port) != 0 }

// replicaPort returns a Service port's targetPort as a number, or 0 if it is a name that the pod template lacks.
// Pods are of no help here, because a sleeping function has none.
func (o *workloadObject) replicaPort(p *corev1.ServicePort) int {
	if p.TargetPort.Type != intstr.String {
		return int(cmp.Or(p.TargetPort.IntVal, p.Port))
	}
	for _, named := range o.namedPorts {
		if named.Name == p.TargetPort.StrVal {
			return int(named.ContainerPort)
		}
	}
	return 0
}

// namedPorts returns the named TCP ports of a pod template, in the order in which Kubernetes searches them.
func namedPorts(spec *corev1.PodSpec) (ports []corev1.ContainerPort) {
	for _, containers := range [][]corev1.Container{spec.Containers, spec.InitContainers} {
		for i := range containers {
			for _, p := range containers[i].Ports {
				if p.Name != "" && tcpPortNumber(p.Protocol, p.ContainerPort) != 0 {
					ports = append(ports, p)
				}
			}
		}
	}
	return ports
}

// serviceRouting is the part of the clusterCache that concerns routed Services.
type serviceRouting struct {
	portRange    function.PortRanges // empty if no Service may be routed
	ownNamespace string
	services     map[objectName]*routedService
	byTarget     map[objectName][]*routedService // sorted by name
	// restored holds the latest version of each Service that has just got its selector back; see putRoutedService.
	restored map[objectName]*corev1.Service
	// ownSlices are the EndpointSlices of this installation. They are the only record of the allocated ports.
	ownSlices map[objectName]*discoveryv1.EndpointSlice
	// handover is the input of the same name in serviceState, and statuses the result of the last plan.
	handover *override.Handover
	statuses map[objectName]serviceStatus
	// slicesByService holds the slices of all managers, by Service and by the slice's name.
	slicesByService map[objectName]map[string]*discoveryv1.EndpointSlice
	serviceOfSlice  map[objectName]objectName
	slicesForbidden map[string]bool       // namespaces whose slices may not be read; "" means all
	sliceErrors     map[objectName]string // why a Service's slices could not be written
	edges           map[string]edgePod    // the running edges, by name
	probes          edgeHealth
}

func newServiceRouting() serviceRouting {
	return serviceRouting{
		services:        map[objectName]*routedService{},
		byTarget:        map[objectName][]*routedService{},
		restored:        map[objectName]*corev1.Service{},
		ownSlices:       map[objectName]*discoveryv1.EndpointSlice{},
		slicesByService: map[objectName]map[string]*discoveryv1.EndpointSlice{},
		serviceOfSlice:  map[objectName]objectName{},
		slicesForbidden: map[string]bool{},
		sliceErrors:     map[objectName]string{},
		edges:           map[string]edgePod{},
	}
}

// putService stores a Service if it is annotated. Like the other methods that change r, it returns the
// affected workloads.
func (r *serviceRouting) putService(s *corev1.Service) []workloadRef {
	changed := r.removeService(objectName{s.Namespace, s.Name})
	routed := newRoutedService(s)
	if routed == nil {
		return changed
	}
	r.services[routed.objectName] = routed
	siblings := append(r.byTarget[routed.target], routed)
	slices.SortFunc(siblings, func(a, b *routedService) int { return cmp.Compare(a.name, b.name) })
	r.byTarget[routed.target] = siblings
	return appendMissing(changed, r.targetsOf(routed.objectName))
}

func (r *serviceRouting) removeService(name objectName) []workloadRef {
	old := r.services[name]
	if old == nil {
		return nil
	}
	changed := r.targetsOf(name)
	delete(r.services, name)
	delete(r.restored, name)
	r.byTarget[old.target] = slices.DeleteFunc(r.byTarget[old.target], func(s *routedService) bool { return s == old })
	if len(r.byTarget[old.target]) == 0 {
		delete(r.byTarget, old.target)
	}
	return changed
}

// appendMissing appends the workloads of more that refs lacks.
func appendMissing(refs, more []workloadRef) []workloadRef {
	return append(refs, slices.DeleteFunc(more, func(r workloadRef) bool { return slices.Contains(refs, r) })...)
}

// targetsOf returns the workloads that a Service may name, whether or not they exist.
func (r *serviceRouting) targetsOf(service objectName) []workloadRef {
	s := r.services[service]
	if s == nil {
		return nil
	}
	return []workloadRef{{s.namespace, kindDeployment, s.target.name}, {s.namespace, kindStatefulSet, s.target.name}}
}

func (r *serviceRouting) putSlice(slice *discoveryv1.EndpointSlice) []workloadRef {
	name := objectName{slice.Namespace, slice.Name}
	service := objectName{slice.Namespace, slice.Labels[discoveryv1.LabelServiceName]}
	changed := r.removeSlice(name)
	r.serviceOfSlice[name] = service
	if r.isOwn(slice) {
		r.ownSlices[name] = slice
	}
	if r.slicesByService[service] == nil {
		r.slicesByService[service] = map[string]*discoveryv1.EndpointSlice{}
	}
	r.slicesByService[service][slice.Name] = slice
	return appendMissing(changed, r.targetsOf(service))
}

func (r *serviceRouting) removeSlice(name objectName) []workloadRef {
	service, isKnown := r.serviceOfSlice[name]
	if !isKnown {
		return nil
	}
	delete(r.serviceOfSlice, name)
	delete(r.ownSlices, name)
	delete(r.slicesByService[service], name.name)
	if len(r.slicesByService[service]) == 0 {
		delete(r.slicesByService, service)
	}
	return r.targetsOf(service)
}

// refusalOf returns why none of a Service's ports is routed, or "".
func (r *serviceRouting) refusalOf(s *routedService) string {
	switch {
	case s.refusal != "":
		return s.refusal
	case len(r.portRange) == 0:
		return "SCALER_SERVICE_PORTS is not set; add the component services, or set the chart's routedServices.namespaces (" +
			servicesGuide + ")"
	case r.slicesForbidden[s.namespace] || r.slicesForbidden[""]:
		return "the scaler has no permission to list and watch EndpointSlices; add the component services, " +
			"or set the chart's routedServices.namespaces (" + servicesGuide + ")"
	}
	return ""
}

// storedPort returns the edge port in the slices of a Service port and the slice that has it, or 0 and nil.
func (r *serviceRouting) storedPort(s *routedService, portName string) (int, *discoveryv1.EndpointSlice) {
	for _, family := range s.families {
		slice := r.ownSlices[sliceName(s.objectName, portName, family)]
		if port := edgePortOf(slice); r.portRange.Contains(port) {
			return port, slice
		}
	}
	return 0, nil
}

// portHints returns the ports of the Services that name o. They choose its port as they did with a selector.
func (r *serviceRouting) portHints(o *workloadObject) (hints []*servicePort) {
	for _, s := range r.byTarget[objectName{o.namespace, o.name}] {
		for _, p := range s.ports {
			if rank := portRank(p); rank != excludedRank && s.refusal == "" {
				hints = append(hints, &servicePort{namespace: s.namespace, name: s.name, port: p, rank: rank})
			}
		}
	}
	return hints
}

// describe returns the routed ports of the Services that name o, and warnings about those Services.
func (r *serviceRouting) describe(o *workloadObject) (ports []orchestrator.ServicePort, warnings []string) {
	for _, s := range r.byTarget[objectName{o.namespace, o.name}] {
		if refusal := r.refusalOf(s); refusal != "" {
			warnings = append(warnings, function.UnservedServiceWarning(s.name, refusal))
			continue
		}
		sliceError := r.sliceErrors[s.objectName]
		if sliceError != "" {
			warnings = append(warnings, "Service "+s.name+" cannot be pointed at the edges: "+sliceError)
		}
		if status := r.statuses[s.objectName]; status.isClosed {
			warnings = append(warnings, "Service "+s.name+" "+status.problem)
		}
		for i := range s.ports {
			p := &s.ports[i]
			address := fmt.Sprintf("%s:%d", s.name, p.Port)
			edgePort, _ := r.storedPort(s, p.Name)
			switch replicaPort := o.replicaPort(p); {
			case !isTCPPort(p):
				warnings = append(warnings, function.UnservedServiceWarning(address+"/"+string(p.Protocol),
					"edges forward only TCP; move the port to a Service with a selector"))
			case replicaPort == 0:
				warnings = append(warnings, function.UnservedServiceWarning(address, fmt.Sprintf(
					"the pod template has no TCP port named %q; name a container port so, or use a number as targetPort",
					p.TargetPort.StrVal)))
			case edgePort != 0:
				ports = append(ports, orchestrator.ServicePort{
					Service:    address,
					ListenPort: function.ListenPort{Port: edgePort, ReplicaPort: replicaPort, TCP: !isHTTPPort(p)},
				})
			case sliceError == "":
				warnings = append(warnings, function.UnservedServiceWarning(address, "it has no edge port yet"))
			}
		}
		warnings = slices.Concat(warnings, s.warnings, r.foreignSliceWarnings(s))
	}
	return ports, warnings
}

// foreignSliceWarnings reports the slices of other managers than Kubernetes, which the scaler never deletes.
func (r *serviceRouting) foreignSliceWarnings(s *routedService) []string {
	all := r.slicesByService[s.objectName]
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
		return r.isOwn(all[name]) || isManagedByKubernetes(all[name])
	})
	if len(names) == 0 {
		return nil
	}
	return []string{"Service " + s.name + " has EndpointSlices that this installation does not manage, so some " +
		"connections bypass the edge or fail; run: kubectl delete -n " + s.namespace + " endpointslice " +
		strings.Join(names, " ")}
}

// missingTargetWarning explains a name that a Service uses although no function has it, or returns "".
func (r *serviceRouting) missingTargetWarning(name string) string {
	var warnings []string
	for target, services := range r.byTarget {
		if name == target.name || name == target.name+"."+target.namespace {
			warnings = append(warnings, fmt.Sprintf(
				"Service %s names %s in %s, but namespace %s has no function of that name",
				services[0].name, target.name, function.AnnotationTargetFunction, target.namespace))
		}
	}
	slices.Sort(warnings)
	return strings.Join(warnings, "; ")
}
