package supervisor

import (
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
)

// hasTCPPort reports whether clients reach f through a TCP port on the edges.
func hasTCPPort(f manifest.Function) bool {
	return slices.ContainsFunc(f.Spec.Listen, func(port function.ListenPort) bool { return port.TCP })
}

// possibleTCPClients names the functions that may need a TCP server, such as a database, to finish their requests or to
// save their state. A server that has dependencies of its own counts as a client.
func possibleTCPClients(functions []manifest.Function) []string {
	return functionNames(slices.DeleteFunc(slices.Clone(functions), func(f manifest.Function) bool {
		return f.Spec.TCPOnly && len(f.Spec.DependsOn) == 0
	}))
}
