package replicas

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/shared/function"
)

// portNotice is what the user was last told about a function that listens on several ports.
type portNotice struct{ chosenPort, otherPortCount int }

// reportPortChoice tells the user which port gets the calls of a process that ignores $PORT and has several servers.
// The others may begin to listen long after the choice.
func (m *monitor) reportPortChoice() {
	if m.portReason == "" || m.port == 0 {
		return
	}
	sockets, _, _ := m.listeners.scan(m.health.check.Period, 0, false) // after an error, the next check tries again
	var otherPorts []string
	for _, s := range sockets {
		port := strconv.Itoa(s.Port)
		if s.IsDialable() && !m.hasUseFor(s.Port) && !slices.Contains(otherPorts, port) {
			otherPorts = append(otherPorts, port)
		}
	}
	if len(otherPorts) == 0 {
		return
	}
	m.fleet.mu.Lock()
	last := m.workload.portNotice
	isNew := last.chosenPort != m.port || last.otherPortCount < len(otherPorts)
	if isNew {
		m.workload.portNotice = portNotice{chosenPort: m.port, otherPortCount: len(otherPorts)}
	}
	m.fleet.mu.Unlock()
	if isNew {
		m.fleet.opts.ProcessManager.ReportToUser(notice.FunctionOwner(m.workload.fn.Name), fmt.Sprintf(
			"calls go to its server on port %d, but it also listens on %s; to choose, set the annotation %s in the "+
				"manifest (`slimfaas init` writes one)", m.port, strings.Join(otherPorts, " and "), function.AnnotationPort))
	}
}

// hasUseFor reports whether port gets the function's calls, or is named in its configuration.
func (m *monitor) hasUseFor(port int) bool {
	spec := &m.workload.fn.Spec
	return port == m.port || port == m.health.check.Port || (spec.IdleCheck != nil && port == spec.IdleCheck.Port) ||
		slices.ContainsFunc(spec.Listen, func(p function.ListenPort) bool { return p.ReplicaPort == port })
}
