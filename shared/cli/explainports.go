package cli

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/portview"
)

// explainedPort is an edge port of a function, with the edges that do and do not listen on it.
type explainedPort struct {
	portview.Port
	OpenOn   []string `json:"OpenOn"`
	ClosedOn []string `json:"ClosedOn"`
}

// describe returns the port with its target, its callers and its options, and says so if an edge lacks it.
func (p explainedPort) describe() string {
	head := p.String()
	if p.Service != "" {
		head = fmt.Sprintf("Service %s (edge port %d)", head, p.Port.Port)
	}
	if p.ReplicaPort != 0 {
		head += fmt.Sprintf(" to replica port %d", p.ReplicaPort)
	}
	parts := []string{head}
	switch callers := p.ExternalCallers(); {
	case callers == "everyone":
		parts = append(parts, "admits everyone")
	case callers != "":
		parts = append(parts, "admits internal callers and "+callers)
	case p.Protocol == portview.TCP:
		parts = append(parts, "internal callers only")
	}
	if p.WakeOnData {
		parts = append(parts, "wakes on the first byte")
	}
	if p.ProxyProtocol {
		parts = append(parts, "PROXY protocol")
	}
	switch {
	case len(p.OpenOn) == 0:
		parts = append(parts, "not open")
	case len(p.ClosedOn) > 0:
		parts = append(parts, fmt.Sprintf("open on %d of %d edges", len(p.OpenOn), len(p.OpenOn)+len(p.ClosedOn)))
	}
	return strings.Join(parts, "; ")
}

func (result *explanation) describePorts() (lines []string) {
	for _, port := range result.Ports {
		lines = append(lines, port.describe())
	}
	return lines
}
