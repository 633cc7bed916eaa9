package supervisor

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
)

// hasTCPPort reports whether clients reach f through a TCP port on the edges.
func hasTCPPort(f manifest.Function) bool {
	return slices.ContainsFunc(f.Spec.Listen, func(port function.ListenPort) bool { return port.TCP })
}

// stopTCPClients stops the functions and processes that may need a TCP server, such as a database, to finish their
// requests or to save their state. The servers keep running, and can still be woken. One that has dependencies of its
// own counts as a client.
func (s *stack) stopTCPClients(functions []manifest.Function, processes []*restarter, drainTimeout time.Duration) {
	clients := slices.DeleteFunc(slices.Clone(functions), func(f manifest.Function) bool {
		return f.Spec.TCPOnly && len(f.Spec.DependsOn) == 0
	})
	s.fleet.HaltWithin(functionNames(clients), drainTimeout)
	shutdownAll(processes) // afterwards, because the last requests may need them
}
