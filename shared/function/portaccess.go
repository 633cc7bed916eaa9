package function

import (
	"fmt"
	"slices"
)

// PortRefusal returns why the function's access rules forbid a port, with the remedy, or "" if they allow it.
// options are the port's TCP options, and others are further ports of the function besides those of Listen.
//
// An edge cannot check API keys or paths on a TCP port, so such a port must not lead to an HTTP server that they
// protect. The decision needs no running replica, so that it does not change when the function wakes.
func (s *Specification) PortRefusal(port ListenPort, options TCPOptions, others []ListenPort) string {
	if !port.TCP {
		if s.TCPOnly {
			return "the function has only TCP ports; add an HTTP port to " + AnnotationListen
		}
		return ""
	}
	rule, remedy := "", "use an HTTP port instead"
	switch {
	case s.RequireKey:
		rule = AnnotationRequireKey
	case slices.ContainsFunc(s.PathsStartWithVisibility, func(r PathRule) bool { return r.Visibility != Public }):
		rule = "the private paths of " + AnnotationPathsStartWithVisibility
	case s.DefaultVisibility != Public && !s.TCPOnly && !options.HasAllowFrom:
		rule = AnnotationDefaultVisibility + ": Private"
		remedy += ", or say who may connect with " + AnnotationTCPAllowFrom + `, such as "internal"`
	default:
		return ""
	}
	servesHTTP := func(p ListenPort) bool { return !p.TCP && p.ReplicaPort == port.ReplicaPort }
	switch {
	case port.ReplicaPort == 0, port.ReplicaPort == s.Port,
		slices.ContainsFunc(s.Listen, servesHTTP), slices.ContainsFunc(others, servesHTTP):
		return fmt.Sprintf("TCP to the function's HTTP port would bypass %s; %s", rule, remedy)
	case s.Port == 0:
		return fmt.Sprintf("TCP would bypass %s if %d is the function's HTTP port; name the HTTP port with %s, or %s",
			rule, port.ReplicaPort, AnnotationPort, remedy)
	}
	return ""
}

// IgnoredPortWarning returns the warning text for an entry of SlimFaas/Listen that the function does not get.
func IgnoredPortWarning(port ListenPort, reason string) string {
	return fmt.Sprintf("%s: the port %q is not opened: %s", AnnotationListen, port.String(), reason)
}

// dropRefusedPorts removes the entries of spec.Listen that its access rules forbid, each with a warning.
func (a annotationSet) dropRefusedPorts(spec *Specification) {
	var kept []ListenPort
	for _, port := range spec.Listen {
		if reason := spec.PortRefusal(port, spec.TCPOptionsFor(port.Port), nil); reason != "" {
			a.diag.addWarning("%s", IgnoredPortWarning(port, reason))
			continue
		}
		kept = append(kept, port)
	}
	spec.Listen = kept
}

// ForEdges returns the specification as it is published. A function with only TCP ports is published as private,
// so that a reader that does not check TCPOnly fails closed.
func (s *Specification) ForEdges() Specification {
	published := *s
	if s.TCPOnly {
		published.DefaultVisibility = Private
		published.PathsStartWithVisibility = nil
	}
	return published
}

// UnusedAllowFromWarning returns a warning if the annotations have SlimFaas/TcpAllowFrom but no TCP port, and
// otherwise "". Warnings omits it, because it does not apply if a Kubernetes Service gives the function a TCP port.
func UnusedAllowFromWarning(annotations map[string]string) string {
	a := annotationSet{annotations, &diagnostics{}}
	var spec Specification
	a.readTCPAllowFrom(&spec) // an invalid list, which Parse reports, leaves no options
	if len(spec.TCPOptions) == 0 || slices.ContainsFunc(a.stringList(AnnotationListen), mayBeTCPPort) {
		return ""
	}
	return AnnotationTCPAllowFrom + " has no effect: the function has no TCP port, and the list does not restrict HTTP; " +
		"write the port as in " + AnnotationListen + ": 5432/tcp, or set " + AnnotationDefaultVisibility + ": Private"
}
