package supervisor

import (
	"cmp"
	"slices"
	"sync"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

// stopClientProcesses stops the processes that may need a TCP server among the functions to save their state.
// stopOthers stops the rest, such as a tunnel or a database, which that server may need to save its own.
//
// A process may stand between two servers, such as a proxy and a database. The functions in front of it are then
// passed to halt, so that it can stop after them and before the others.
func (s *stack) stopClientProcesses(
	processes []*restarter, functions []manifest.Function, halt func(names []string),
) (stopOthers func()) {
	listeners, _ := ports.ListListeners() // after an error, the other signs of a backend still count
	var observed []programSockets
	for _, r := range processes {
		observed = append(observed, r.readSockets(listeners))
	}
	isBackend := findBackends(observed, s.readServerSockets(functions, listeners))
	var backends []*restarter
	var usedByBackends []endpoint
	var stopped, stoppedOrOverdue sync.WaitGroup
	serversStopping := make(chan struct{})
	for i, r := range processes {
		if isBackend[i] {
			backends = append(backends, r)
			usedByBackends = append(usedByBackends, observed[i].used...)
			continue
		}
		stoppedOrOverdue.Add(1)
		done := sync.OnceFunc(stoppedOrOverdue.Done)
		// It may wait for a supposed backend to disconnect, such as a proxy in a container. Its second grace period
		// begins with the servers' stop, because a server may in turn wait for it.
		if p := r.running.Load(); p != nil && observed[i].mayListen() && slices.Contains(isBackend, true) {
			p.PostponeKill(done, serversStopping)
		}
		stopped.Go(func() {
			r.shutdown()
			done()
		})
	}
	stoppedOrOverdue.Wait()
	close(serversStopping)
	var stopBackends func()
	if front, needed := s.splitServers(functions, usedByBackends); len(front) > 0 && len(needed) > 0 {
		halt(functionNames(front))
		stopBackends = s.stopClientProcesses(backends, needed, halt)
	} else {
		stopBackends = sync.OnceFunc(func() { shutdownAll(backends) })
		// A server may wait for a backend to close a connection that passes no edge. If it outlasts its grace period, the
		// backends therefore stop first, and it gets a second one.
		if containsAny(usedByBackends, s.directEndpoints(functions, listeners)) {
			s.fleet.PostponeKill(functionNames(functions), func() { go stopBackends() }, serversStopping)
		}
	}
	return func() {
		stopBackends()
		stopped.Wait()
	}
}

// splitServers divides the running functions into those that are needed to serve the endpoints, and the others.
func (s *stack) splitServers(functions []manifest.Function, used []endpoint) (others, needed []manifest.Function) {
	var running []manifest.Function
	var observed []programSockets
	for _, f := range functions {
		pids := s.fleet.PIDs([]string{f.Name})
		if len(pids) == 0 {
			continue
		}
		accepted, opened := ports.UnixConnections(pids)
		running = append(running, f)
		observed = append(observed, programSockets{
			served: toEndpoints(tcpServerPorts([]manifest.Function{f}), accepted),
			used:   toEndpoints(ports.PeerPorts(pids), opened),
		})
	}
	for i, isNeeded := range findNeededServers(running, observed, used) {
		if isNeeded {
			needed = append(needed, running[i])
		} else {
			others = append(others, running[i])
		}
	}
	return others, needed
}

// readServerSockets describes the functions as if they were one program.
func (s *stack) readServerSockets(functions []manifest.Function, listeners []ports.Socket) programSockets {
	pids := s.fleet.PIDs(functionNames(functions))
	accepted, opened := ports.UnixConnections(pids)
	return programSockets{
		served: toEndpoints(tcpServerPorts(functions), accepted),
		used:   toEndpoints(s.backendPorts(pids, listeners), opened),
	}
}

// directEndpoints returns the endpoints that the functions' own processes serve.
func (s *stack) directEndpoints(functions []manifest.Function, listeners []ports.Socket) []endpoint {
	pids := s.fleet.PIDs(functionNames(functions))
	accepted, _ := ports.UnixConnections(pids)
	return toEndpoints(heldPorts(pids, listeners), accepted)
}

func heldPorts(pids []int, listeners []ports.Socket) (held []int) {
	for _, listener := range ports.SocketsHeldBy(pids, listeners) {
		held = append(held, listener.Port)
	}
	return held
}

// tcpServerPorts returns the ports on which clients reach the functions' TCP servers, through an edge or directly.
func tcpServerPorts(functions []manifest.Function) (serverPorts []int) {
	for _, f := range functions {
		for _, listen := range f.Spec.Listen {
			if listen.TCP {
				serverPorts = append(serverPorts, listen.Port, cmp.Or(listen.ReplicaPort, f.Spec.Port))
			}
		}
	}
	return serverPorts
}

// backendPorts returns the ports of the listeners to which the servers are connected, except their own and SlimFaas'.
// It follows the connections of those listeners too, because findBackends sees no pooler outside the stack.
func (s *stack) backendPorts(serverPIDs []int, listeners []ports.Socket) (backendPorts []int) {
	ownListeners := ports.SocketsHeldBy(slices.Concat(serverPIDs, s.fleet.ComponentPIDs()), listeners)
	for pids := serverPIDs; len(pids) > 0; {
		peerPorts := slices.DeleteFunc(ports.PeerPorts(pids), func(port int) bool {
			return slices.Contains(backendPorts, port)
		})
		pids = nil
		for _, listener := range listeners {
			if !slices.Contains(peerPorts, listener.Port) || slices.Contains(ownListeners, listener) {
				continue
			}
			backendPorts = append(backendPorts, listener.Port)
			if pid, _ := ports.FindOwner(listener); pid != 0 {
				pids = append(pids, pid)
			}
		}
	}
	return backendPorts
}

func (r *restarter) readSockets(listeners []ports.Socket) programSockets {
	p := r.running.Load()
	if p == nil {
		return programSockets{}
	}
	pids := p.TreePIDs(false)
	listenPorts := heldPorts(pids, listeners)
	if r.port != 0 { // another program may listen on it for the process
		listenPorts = append(listenPorts, r.port)
	}
	accepted, opened := ports.UnixConnections(pids)
	return programSockets{
		served:             toEndpoints(listenPorts, accepted),
		used:               toEndpoints(ports.PeerPorts(pids), opened),
		mayListenElsewhere: ports.ListensOnUnixSocket(pids) || p.RunsContainer() || p.MayHaveUnmarkedServer(listeners),
	}
}

func toEndpoints(tcpPorts []int, unixSocketIDs []uint64) (endpoints []endpoint) {
	for _, port := range tcpPorts {
		endpoints = append(endpoints, endpoint{port: port})
	}
	for _, id := range unixSocketIDs {
		endpoints = append(endpoints, endpoint{unixSocketID: id})
	}
	return endpoints
}
