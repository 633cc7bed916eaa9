package supervisor

import (
	"net"
	"slices"
	"time"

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

// drainEdges makes the edges finish their calls and close all but their TCP ports. An edge closes its admin listener
// last. The wait also ends after the edges' grace period, or at a forced stop.
func (s *stack) drainEdges() {
	for _, edge := range s.edges {
		edge.drainRequested.Send()
	}
	gracePeriodEnded := time.After(s.plan.edgeGracePeriod())
	for _, edge := range s.edges {
		for isListening(s.plan.address(edge.name, "admin")) {
			select {
			case <-gracePeriodEnded:
				return
			case <-s.opts.ForceStopCh:
				return
			case <-time.After(readyPollInterval):
			}
		}
	}
}

func isListening(address string) bool {
	conn, err := net.DialTimeout("tcp", address, readyRequestTimeout)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}
