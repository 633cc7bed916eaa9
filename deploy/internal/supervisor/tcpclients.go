package supervisor

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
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
	clients := possibleTCPClients(functions)
	s.fleet.RefuseCalls(clients)
	s.fleet.Halt(clients)
	remainingProcesses := stopClientProcesses(s.takeProcesses()) // afterwards, because the functions may need them
	// Each of those may be a backend or a client of a TCP server, so neither goes first.
	var wg sync.WaitGroup
	wg.Go(func() { shutdownAll(remainingProcesses) })
	s.fleet.RefuseCalls(functionNames(functions))
	s.fleet.Halt(functionNames(functions)) // unlike Stop, it disconnects a server's clients before its stop signal
	wg.Wait()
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

// stopClientProcesses stops the processes that serve no connection, and returns the others. One of those, such as a
// tunnel or a database, may be the backend of a TCP server, so it must not stop before that server.
func stopClientProcesses(processes []*restarter) (servers []*restarter) {
	var clients []*restarter
	for _, r := range processes {
		if r.servesConnection() {
			servers = append(servers, r)
		} else {
			clients = append(clients, r)
		}
	}
	shutdownAll(clients)
	return servers
}

// servesConnection reports whether a connection is open to the process's declared port, or to a socket on which it
// listens.
func (r *restarter) servesConnection() bool {
	p := r.running.Load()
	if p == nil {
		return false
	}
	if r.port != 0 && ports.HasConnections(r.port) { // a container engine may listen for it
		return true
	}
	listeners, _ := ports.ListListeners() // after an error, the process counts as a client
	pids := p.TreePIDs(false)
	hasConnections := func(s ports.Socket) bool { return ports.HasConnections(s.Port) }
	return slices.ContainsFunc(ports.SocketsHeldBy(pids, listeners), hasConnections) || ports.ServesUnixConnection(pids)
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
