package supervisor

import (
	"context"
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

// possibleTCPClients names the functions that may need a TCP server, such as a database, to save their state. One with
// a TCP port of its own is left out, because its connections must first be drained.
func possibleTCPClients(functions []manifest.Function) []string {
	return functionNames(slices.DeleteFunc(slices.Clone(functions), hasTCPPort))
}

// drainEdges makes the edges finish their calls and close all but their TCP ports. An edge closes its admin listener
// last. The wait also ends after the edges' grace period, or at a forced stop.
func (s *stack) drainEdges() {
	gracePeriodEnded := time.After(s.plan.edgeGracePeriod())
	for {
		draining := slices.DeleteFunc(slices.Clone(s.edges), func(edge *restarter) bool {
			return !isListening(s.plan.address(edge.name, "admin"))
		})
		if len(draining) == 0 {
			return
		}
		for _, edge := range draining {
			edge.drainRequested.Send() // each time, because the edge may have been restarted
		}
		select {
		case <-gracePeriodEnded:
			return
		case <-s.opts.ForceStopCh:
			return
		case <-time.After(readyPollInterval):
		}
	}
}

func isListening(address string) bool {
	dialer := net.Dialer{Timeout: readyRequestTimeout}
	conn, err := dialer.DialContext(context.Background(), "tcp", address) // the stack's context is already done
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}
