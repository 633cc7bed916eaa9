package function

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Annotations that give a function ports of its own on the edges.
const (
	AnnotationListen           = "SlimFaas/Listen"
	AnnotationTCPAllowFrom     = "SlimFaas/TcpAllowFrom"
	AnnotationTCPWakeOnData    = "SlimFaas/TcpWakeOnData"
	AnnotationTCPProxyProtocol = "SlimFaas/TcpProxyProtocol"
	// AnnotationTargetFunction is set on a Kubernetes Service without a selector. It names the function, in the
	// Service's own namespace, that receives the Service's traffic through the edges.
	AnnotationTargetFunction = "SlimFaas/TargetFunction"
)

// MaxListenPorts limits the ports in one SlimFaas/Listen annotation.
const MaxListenPorts = 32

// ListenPort is a port on the edges whose traffic goes to one function.
type ListenPort struct {
	Port int `json:"Port"`
	// ReplicaPort is the replica's port that receives the traffic. Zero selects the port that receives calls.
	ReplicaPort int `json:"ReplicaPort,omitempty"`
	// TCP selects raw TCP instead of HTTP.
	TCP bool `json:"TCP,omitempty"`
}

// String formats the port as in SlimFaas/Listen.
func (p ListenPort) String() string {
	text := strconv.Itoa(p.Port)
	if p.ReplicaPort != 0 {
		text += ":" + strconv.Itoa(p.ReplicaPort)
	}
	if p.TCP {
		text += "/tcp"
	}
	return text
}

// TCPOptions holds the SlimFaas/Tcp* annotations for one TCP port, or for all of them.
type TCPOptions struct {
	// Port is the entry of SlimFaas/Listen to which the options apply. Zero applies them to every TCP port of
	// the function, including those of Kubernetes Services.
	Port int `json:"Port,omitempty"`
	// AllowFrom lists the networks that are admitted in addition to internal callers.
	AllowFrom []netip.Prefix `json:"AllowFrom,omitempty"`
	// AllowNamespace also admits the pods of the function's Kubernetes namespace.
	AllowNamespace bool `json:"AllowNamespace,omitempty"`
	// HasAllowFrom is true if SlimFaas/TcpAllowFrom covers the port, even if only with the value "internal".
	HasAllowFrom bool `json:"HasAllowFrom,omitempty"`
	// WakeOnData delays waking the function until the client has sent a byte.
	WakeOnData bool `json:"WakeOnData,omitempty"`
	// ProxyProtocol sends a PROXY protocol v2 header to the replica before the client's bytes.
	ProxyProtocol bool `json:"ProxyProtocol,omitempty"`
}

// TCPOptionsFor returns the options in effect for a TCP port of SlimFaas/Listen. For a port of a Kubernetes
// Service, pass 0.
func (s *Specification) TCPOptionsFor(port int) TCPOptions {
	merged := TCPOptions{Port: port}
	for _, options := range s.TCPOptions {
		if options.Port != 0 && options.Port != port {
			continue
		}
		for _, network := range options.AllowFrom {
			if !slices.Contains(merged.AllowFrom, network) {
				merged.AllowFrom = append(merged.AllowFrom, network)
			}
		}
		merged.AllowNamespace = merged.AllowNamespace || options.AllowNamespace
		merged.HasAllowFrom = merged.HasAllowFrom || options.HasAllowFrom
		merged.WakeOnData = merged.WakeOnData || options.WakeOnData
		merged.ProxyProtocol = merged.ProxyProtocol || options.ProxyProtocol
	}
	return merged
}

// readPorts reads SlimFaas/Listen and the SlimFaas/Tcp* annotations into spec, whose host names and
// subscriptions have been read already.
func (a annotationSet) readPorts(spec *Specification) {
	items := a.stringList(AnnotationListen)
	spec.Listen = a.readListen(items)
	a.readTCPAllowFrom(spec)
	for _, port := range a.readTCPSwitch(AnnotationTCPWakeOnData, spec, false) {
		spec.editTCPOptions(port).WakeOnData = true
	}
	// Without the edge's header, a server that expects one would believe a header from the client.
	for _, port := range a.readTCPSwitch(AnnotationTCPProxyProtocol, spec, true) {
		spec.editTCPOptions(port).ProxyProtocol = true
	}
	// An invalid item counts as a TCP port, so that a typo does not give a database HTTP routes.
	spec.TCPOnly = len(items) > 0 && !spec.hasOwnHTTPAddress()
	if spec.TCPOnly && len(spec.SubscribeEvents) > 0 {
		spec.SubscribeEvents = nil
		spec.EventsWithoutPrefix = nil
		a.diag.addWarning("%s is ignored: events are HTTP requests, and %s has only TCP ports; add an HTTP port to it",
			AnnotationSubscribeEvents, AnnotationListen)
	}
}

// hasOwnHTTPAddress reports whether the function asks for a host name or an HTTP port.
func (s *Specification) hasOwnHTTPAddress() bool {
	return len(s.Hosts) > 0 || len(s.HostPaths) > 0 ||
		slices.ContainsFunc(s.Listen, func(p ListenPort) bool { return !p.TCP })
}

func (a annotationSet) readListen(items []string) []ListenPort {
	var ports []ListenPort
	for _, item := range items {
		port, expected := parseListenPort(item)
		switch {
		case expected != "":
			a.diag.addProblem(AnnotationListen, item, "%s", expected)
		case slices.Contains(ports, port):
		case slices.ContainsFunc(ports, func(p ListenPort) bool { return p.Port == port.Port }):
			a.diag.addProblem(AnnotationListen, item, "each edge port once, but %d is listed twice", port.Port)
		case len(ports) == MaxListenPorts:
			a.diag.addProblem(AnnotationListen, item, "at most %d ports", MaxListenPorts)
			return ports
		default:
			ports = append(ports, port)
		}
	}
	return ports
}

// parseListenPort parses EDGE_PORT[:REPLICA_PORT][/http|/tcp]. If item is invalid, it describes a valid one.
func parseListenPort(item string) (port ListenPort, expected string) {
	numbers, protocol, hasProtocol := strings.Cut(item, "/")
	switch protocol = strings.ToLower(strings.TrimSpace(protocol)); {
	case protocol == "tcp":
		port.TCP = true
	case protocol == "udp":
		return port, "/tcp or /http; UDP is not supported"
	case hasProtocol && protocol != "http":
		return port, "/tcp or /http after the port, as in 5432/tcp"
	}
	edgePort, replicaPort, hasReplicaPort := strings.Cut(numbers, ":")
	var ok bool
	port.Port, ok = parsePortNumber(edgePort)
	if ok && hasReplicaPort {
		port.ReplicaPort, ok = parsePortNumber(replicaPort)
	}
	if !ok {
		return port, "PORT or EDGE_PORT:REPLICA_PORT with ports from 1 to 65535, as in 8080, 5432/tcp or 2222:22/tcp"
	}
	return port, ""
}

func parsePortNumber(text string) (int, bool) {
	port, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
	return int(port), err == nil && port > 0
}

// readTCPAllowFrom reads SlimFaas/TcpAllowFrom, whose items are [PORT=]SOURCE. If any item is invalid, the
// annotation admits nobody: "2222,all" for "2222=all" must not open the other ports. It is read before the other
// TCP options.
func (a annotationSet) readTCPAllowFrom(spec *Specification) {
	const key = AnnotationTCPAllowFrom
	isValid := true
	for _, item := range a.stringList(key) {
		port, source := 0, item
		if portText, rest, hasPort := strings.Cut(item, "="); hasPort {
			var ok bool
			port, ok = spec.findTCPPort(portText)
			if !ok {
				a.diag.addProblem(key, item, "a TCP port of %s before the =, as in 2222=10.0.0.0/8", AnnotationListen)
				isValid = false
				continue
			}
			source = rest
		}
		networks, expected := parseSource(strings.TrimSpace(source))
		if expected != "" {
			a.diag.addProblem(key, item, "%s", expected)
			isValid = false
			continue
		}
		options := spec.editTCPOptions(port)
		options.HasAllowFrom, options.AllowFrom = true, append(options.AllowFrom, networks...)
		if strings.EqualFold(strings.TrimSpace(source), "namespace") {
			options.AllowNamespace = true
		}
	}
	if !isValid {
		spec.TCPOptions = nil
	}
}

// parseSource parses a CIDR, an IP address, "all", "namespace" or "internal". If text is invalid, it describes a
// valid one.
func parseSource(text string) (networks []netip.Prefix, expected string) {
	switch strings.ToLower(text) {
	case "internal", "namespace":
		return nil, ""
	case "all":
		return []netip.Prefix{
			netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0),
		}, ""
	}
	network, err := netip.ParsePrefix(text)
	if address, addressErr := netip.ParseAddr(text); addressErr == nil && address.Zone() == "" {
		network, err = netip.PrefixFrom(address, address.BitLen()), nil
	}
	switch {
	case err != nil:
		return nil, "a CIDR such as 10.0.0.0/8, an IP address, namespace, all or internal"
	case network.Addr().Is4In6():
		return nil, "an IPv4 address without the ::ffff: prefix"
	// A typo such as 10.1.2.3/3 for /32 must not admit an eighth of the internet.
	case network != network.Masked():
		return nil, "a network without host bits, such as " + network.Masked().String() + ", or the single address " +
			network.Addr().String()
	}
	return []netip.Prefix{network}, ""
}

// readTCPSwitch reads an annotation that is true, false or a list of TCP ports of SlimFaas/Listen. It returns
// the ports, with 0 standing for all of them. With enableIfInvalid, an invalid item selects all ports.
func (a annotationSet) readTCPSwitch(key string, spec *Specification, enableIfInvalid bool) []int {
	var ports []int
	items := a.stringList(key)
	for _, item := range items {
		port, isPort := spec.findTCPPort(item)
		enabled, isBool := userinput.Bool(item)
		switch {
		case isPort:
			ports = append(ports, port)
		case !isBool || len(items) > 1:
			a.diag.addProblem(key, item, "true, false or a list of TCP ports of %s", AnnotationListen)
			if enableIfInvalid {
				ports = append(ports, 0)
			}
		case enabled:
			ports = append(ports, 0)
		}
	}
	return ports
}

// findTCPPort parses a port number, and reports whether SlimFaas/Listen has it as a TCP port.
func (s *Specification) findTCPPort(text string) (int, bool) {
	port, ok := parsePortNumber(text)
	return port, ok && slices.ContainsFunc(s.Listen, func(p ListenPort) bool { return p.TCP && p.Port == port })
}

// editTCPOptions returns the entry of TCPOptions for a port, adding it if necessary.
func (s *Specification) editTCPOptions(port int) *TCPOptions {
	i := slices.IndexFunc(s.TCPOptions, func(options TCPOptions) bool { return options.Port == port })
	if i < 0 {
		i = len(s.TCPOptions)
		s.TCPOptions = append(s.TCPOptions, TCPOptions{Port: port})
	}
	return &s.TCPOptions[i]
}
