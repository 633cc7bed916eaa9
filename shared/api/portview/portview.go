// Package portview describes the edge ports of a function as the HTTP API, the command line and the dashboard
// show them.
package portview

import (
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// The values of Port.Protocol.
const (
	HTTP = "http"
	TCP  = "tcp"
)

// Port is an edge port that a function has been granted.
type Port struct {
	Port int `json:"Port"`
	// ReplicaPort is zero if the traffic goes to the replica's port that receives calls.
	ReplicaPort int    `json:"ReplicaPort,omitempty"`
	Protocol    string `json:"Protocol"`
	// Service is the name and port of the Kubernetes Service for which the port was allocated, if any.
	Service string `json:"Service,omitempty"`
	// AllowNamespace means that a TCP port admits the pods of the function's Kubernetes namespace.
	AllowNamespace bool `json:"AllowNamespace,omitempty"`
	// AllowFrom lists the CIDRs that a TCP port admits in addition to internal callers.
	AllowFrom     []string `json:"AllowFrom,omitempty"`
	WakeOnData    bool     `json:"WakeOnData,omitempty"`
	ProxyProtocol bool     `json:"ProxyProtocol,omitempty"`
}

// FromGrants converts the ports of a function's record.
func FromGrants(grants []*wire.PortGrant) []Port {
	var ports []Port
	for _, grant := range grants {
		port := Port{
			Port:           int(grant.GetPort()),
			ReplicaPort:    int(grant.GetReplicaPort()),
			Protocol:       HTTP,
			Service:        grant.GetService(),
			AllowFrom:      grant.GetAllowFrom(),
			WakeOnData:     grant.GetWakeOnData(),
			ProxyProtocol:  grant.GetProxyProtocol(),
			AllowNamespace: grant.GetAllowNamespace(),
		}
		if grant.GetTcp() {
			port.Protocol = TCP
		}
		ports = append(ports, port)
	}
	return ports
}

// String returns the port as its callers know it, such as "5432/tcp", or "backend:8080/http" for a Service.
func (p Port) String() string {
	if p.Service != "" {
		return p.Service + "/" + p.Protocol
	}
	return strconv.Itoa(p.Port) + "/" + p.Protocol
}

// ExternalCallers describes who may connect to a TCP port in addition to internal callers. It returns "" if
// nobody may.
func (p Port) ExternalCallers() string {
	if slices.Contains(p.AllowFrom, "0.0.0.0/0") && slices.Contains(p.AllowFrom, "::/0") {
		return "everyone"
	}
	if p.AllowNamespace {
		return strings.Join(append([]string{"the pods of its namespace"}, p.AllowFrom...), ", ")
	}
	return strings.Join(p.AllowFrom, ", ")
}

// Join lists ports in one line, and marks the TCP ports that admit external callers as "(exposed)".
func Join(ports []Port) string {
	items := make([]string, len(ports))
	for i, port := range ports {
		items[i] = port.String()
		if len(port.AllowFrom) > 0 {
			items[i] += " (exposed)"
		}
	}
	return strings.Join(items, ", ")
}
