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
func (s *stack) stopClientProcesses(processes []*restarter, functions []manifest.Function) (stopOthers func()) {
	listeners, _ := ports.ListListeners() // after an error, the other signs of a backend still count
	serverPIDs := s.fleet.PIDs(functionNames(functions))
	var observed []processSockets
	for _, r := range processes {
		observed = append(observed, r.readSockets(listeners, serverPIDs))
	}
	isBackend := findBackends(observed, tcpServerPorts(functions), s.backendPorts(serverPIDs, listeners))
	var backends []*restarter
	var stopped, stoppedOrOverdue sync.WaitGroup
	serversStopping := make(chan struct{})
	for i, r := range processes {
		if isBackend[i] {
			backends = append(backends, r)
			continue
		}
		stoppedOrOverdue.Add(1)
		done := sync.OnceFunc(stoppedOrOverdue.Done)
		// It may wait for a supposed backend to disconnect, such as a proxy in a container or on a Unix socket. Its second
		// grace period begins with the servers' stop, because a server may in turn wait for it.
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
	return func() {
		shutdownAll(backends)
		stopped.Wait()
	}
}

// processSockets describes how one of the user's processes uses the network.
type processSockets struct {
	listenPorts, peerPorts []int
	// mayListenElsewhere is set for a Unix socket, and for a container or a daemon, whose sockets are not the process's.
	mayListenElsewhere bool
	// isUnixClient is set if the process is connected to a server's Unix socket, and isUnixBackend for the reverse.
	isUnixClient, isUnixBackend bool
}

func (p processSockets) isKnownBackend(backendPorts []int) bool {
	return p.isUnixBackend || containsAnyPort(p.listenPorts, backendPorts)
}

func (p processSockets) mayListen() bool { return len(p.listenPorts) > 0 || p.mayListenElsewhere }

// findBackends reports for each process whether it must outlast the TCP servers, which listen on serverPorts and are
// connected to backendPorts.
func findBackends(processes []processSockets, serverPorts, backendPorts []int) (isBackend []bool) {
	// If no process owns a backend's port, any of them may be the script that stops that backend.
	hasDetachedBackend := slices.ContainsFunc(backendPorts, func(port int) bool {
		return !slices.ContainsFunc(processes, func(p processSockets) bool { return slices.Contains(p.listenPorts, port) })
	})
	calledPorts := withPortsOfClients(serverPorts, processes, backendPorts)
	for _, p := range processes {
		switch {
		case p.isKnownBackend(backendPorts):
			isBackend = append(isBackend, true)
		case p.isUnixClient || containsAnyPort(p.peerPorts, calledPorts):
			isBackend = append(isBackend, false)
		default:
			isBackend = append(isBackend, p.mayListen() || hasDetachedBackend)
		}
	}
	return isBackend
}

// withPortsOfClients returns serverPorts, and the ports of the servers' direct and indirect clients. A client's own
// clients must stop with it, because it may wait for them to disconnect before it saves.
func withPortsOfClients(serverPorts []int, processes []processSockets, backendPorts []int) []int {
	all := slices.Clone(serverPorts)
	for i := 0; i < len(all); i++ {
		for _, p := range processes {
			isClient := p.isUnixClient || slices.Contains(p.peerPorts, all[i])
			if !isClient || p.isKnownBackend(backendPorts) {
				continue
			}
			for _, port := range p.listenPorts {
				if !slices.Contains(all, port) {
					all = append(all, port)
				}
			}
		}
	}
	return all
}

func containsAnyPort(all, wanted []int) bool {
	return slices.ContainsFunc(wanted, func(port int) bool { return slices.Contains(all, port) })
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
// It follows the connections of those listeners too, such as that from a pooler to its database.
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

func (r *restarter) readSockets(listeners []ports.Socket, serverPIDs []int) processSockets {
	p := r.running.Load()
	if p == nil {
		return processSockets{}
	}
	pids := p.TreePIDs(false)
	sockets := processSockets{
		peerPorts:          ports.PeerPorts(pids),
		mayListenElsewhere: ports.ListensOnUnixSocket(pids) || p.RunsContainer() || p.MayHaveUnmarkedServer(listeners),
		isUnixClient:       ports.HasUnixConnection(pids, serverPIDs),
		isUnixBackend:      ports.HasUnixConnection(serverPIDs, pids),
	}
	if r.port != 0 { // another program may listen on it for the process
		sockets.listenPorts = append(sockets.listenPorts, r.port)
	}
	for _, listener := range ports.SocketsHeldBy(pids, listeners) {
		sockets.listenPorts = append(sockets.listenPorts, listener.Port)
	}
	return sockets
}
