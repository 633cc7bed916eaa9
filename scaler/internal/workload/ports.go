package workload

import (
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Port is an edge port that a function claims or has been granted.
type Port struct {
	function.ListenPort
	// Service is the Kubernetes Service's name and port, or empty for an entry of SlimFaas/Listen.
	Service string
	// Options is the zero value for an HTTP port.
	Options function.TCPOptions
}

// InheritPorts sets the owner of each edge port from the previous leader's function table, so that owners keep
// their ports.
func (s *Set) InheritPorts(owners map[int]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.portOwners = owners
	s.invalidateSnapshot()
}

// assignPorts sets the Ports of every function that claims any. Each refused claim becomes a warning, and the
// function keeps its other addresses. serviceRange is reserved for Kubernetes Services.
//
// previousOwners and the result map ports to the functions that own them. As with host names, an owner keeps its
// port, and a free port goes to the oldest function that claims it. Previews come last here too.
func assignPorts(
	functions map[string]*Function, previousOwners map[int]string, serviceRange function.PortRanges,
) (owners map[int]string) {
	claimants := oldestFirst(functions, func(f *Function) bool { return len(f.Spec.Listen)+len(f.ServicePorts) > 0 })
	owners = map[int]string{}
	allowed := make([][]Port, len(claimants))
	for i, f := range claimants {
		updated := *f
		claimants[i] = &updated
		functions[f.Name] = &updated
		for _, port := range f.claimedPorts() {
			if reason := f.portRefusal(port, serviceRange); reason != "" {
				updated.refusePort(port, reason)
				continue
			}
			allowed[i] = append(allowed[i], port)
			if owner := functions[owners[port.Port]]; owner == nil || f.takesPortFrom(owner, previousOwners[port.Port]) {
				owners[port.Port] = f.Name
			}
		}
	}
	for i, f := range claimants {
		for _, port := range allowed[i] {
			switch owner := owners[port.Port]; {
			case owner != f.Name:
				f.refusePort(port, "it belongs to "+owner+whyItOwns(functions[owner], f)+"; choose another port")
			case slices.ContainsFunc(f.Ports, func(p Port) bool { return p.Port == port.Port }):
				f.refusePort(port, fmt.Sprintf("another Service has the edge port %d", port.Port))
			default:
				f.Ports = append(f.Ports, port)
			}
		}
	}
	return owners
}

// takesPortFrom reports whether f takes precedence over an older function that claims the same port.
func (f *Function) takesPortFrom(older *Function, previousOwner string) bool {
	if f.IsInPreview() != older.IsInPreview() {
		return older.IsInPreview()
	}
	return f.Name == previousOwner
}

// claimedPorts returns the ports of SlimFaas/Listen, followed by those of the function's Services.
func (f *Function) claimedPorts() []Port {
	var ports []Port
	add := func(port Port, optionsKey int) {
		if port.TCP {
			port.Options = f.Spec.TCPOptionsFor(optionsKey)
			// Outside Kubernetes, "namespace" means "internal".
			port.Options.AllowNamespace = port.Options.AllowNamespace && f.NamespacePods != nil
		}
		ports = append(ports, port)
	}
	for _, port := range f.Spec.Listen {
		add(Port{ListenPort: port}, port.Port)
	}
	for _, port := range f.ServicePorts {
		add(Port{ListenPort: port.ListenPort, Service: port.Service}, 0)
	}
	return ports
}

// portRefusal returns why the function may not have a port, whichever other functions this scaler knows, or "".
func (f *Function) portRefusal(port Port, serviceRange function.PortRanges) string {
	switch isReserved := serviceRange.Contains(port.Port); {
	case f.Kind == wire.KindWorker:
		return "workers receive calls over their own connection and have no ports"
	case f.RefusedPorts[port.Port] != "":
		return f.RefusedPorts[port.Port]
	case f.SharesHostAddress ||
		slices.ContainsFunc(f.Replicas, func(r orchestrator.Replica) bool { return r.HasSharedAddress }):
		return "its replicas share their host's address or another container's, so the port could lead to any program " +
			"there; call it by a host name (" + function.AnnotationHost + ") instead"
	case port.Service == "" && isReserved:
		return "SCALER_SERVICE_PORTS reserves " + serviceRange.String() + " for Kubernetes Services; choose another port"
	case port.Service != "" && !isReserved:
		return fmt.Sprintf("its edge port %d is not in SCALER_SERVICE_PORTS", port.Port)
	}
	var servicePorts []function.ListenPort
	for _, other := range f.ServicePorts {
		servicePorts = append(servicePorts, other.ListenPort)
	}
	return f.Spec.PortRefusal(port.ListenPort, port.Options, servicePorts)
}

// refusePort adds the warning for a port that is not granted. f must be a copy that no Snapshot has yet.
func (f *Function) refusePort(port Port, reason string) {
	f.Warnings = append(slices.Clip(f.Warnings), port.Warning(reason))
}

// Warning returns the warning text for a port that is not open.
func (p Port) Warning(reason string) string {
	if p.Service != "" {
		return function.UnservedServiceWarning(p.Service, reason)
	}
	return function.IgnoredPortWarning(p.ListenPort, reason)
}

// warnAboutUnusedAllowLists adds a warning to each function that has SlimFaas/TcpAllowFrom but claims no TCP port.
func warnAboutUnusedAllowLists(functions map[string]*Function, routesServices bool) {
	for name, f := range functions {
		if len(f.Spec.TCPOptions) == 0 || slices.ContainsFunc(f.claimedPorts(), func(p Port) bool { return p.TCP }) {
			continue
		}
		if warning := function.UnusedAllowFromWarning(f.Annotations); warning != "" {
			if routesServices {
				warning += " (keep it as it is if a Service with " + function.AnnotationTargetFunction + " will add the port)"
			}
			updated := *f
			updated.Warnings = append(slices.Clip(f.Warnings), warning)
			functions[name] = &updated
		}
	}
}
