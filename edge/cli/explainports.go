package cli

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/api/portview"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// describePort returns the port with its target, its callers and its options, and says so if an edge lacks it.
func describePort(p statusview.PortStatus) string {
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
		lines = append(lines, describePort(port))
	}
	return lines
}
