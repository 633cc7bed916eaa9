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

// stopBehindOpenTCPPorts does nothing in a stack without TCP ports. Otherwise it drains the edges, and stops the
// user's programs while those ports are still open, because they are the only way to a database.
func (s *stack) stopBehindOpenTCPPorts() {
	functions := s.fleet.Functions()
	if !slices.ContainsFunc(functions, hasTCPPort) {
		return
	}
	s.drainEdges()
	s.jobRunner.Stop() // first, because a run would use up its retries without the functions and processes
	halt := func(names []string) {
		s.fleet.RefuseCalls(names)
		s.fleet.Halt(names) // unlike Stop, it disconnects a server's clients before its stop signal
	}
	halt(possibleTCPClients(functions)) // before the processes, because the functions may need them
	stopOthers := s.stopClientProcesses(s.takeProcesses(), functions, halt)
	halt(functionNames(functions))
	stopOthers()
}

// possibleTCPClients names the functions that may need a TCP server, such as a database, to save their state, and
// that can stop before it. Those with a TCP port, and all that they depend on, are left out.
func possibleTCPClients(functions []manifest.Function) []string {
	isServer := map[string]bool{}
	var markServer func(name string)
	markServer = func(name string) {
		i := slices.IndexFunc(functions, func(f manifest.Function) bool { return f.Name == name })
		if i < 0 || isServer[name] {
			return
		}
		isServer[name] = true
		for _, dependency := range functions[i].Spec.DependsOn {
			markServer(dependency)
		}
	}
	for _, f := range functions {
		if hasTCPPort(f) {
			markServer(f.Name)
		}
	}
	return slices.DeleteFunc(functionNames(functions), func(name string) bool { return isServer[name] })
}

// drainEdges makes the edges finish their calls, wait for their TCP connections, and close all but their TCP ports.
// An edge closes its admin listener last. The wait also ends after the edges' grace period, or at a forced stop.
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
