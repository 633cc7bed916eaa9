package shutdown

import (
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/helpers"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// observe describes the functions and processes of a stop. Reading sockets can be slow, so it does that only if the
// order depends on them.
func (s *Stopper) observe(
	functions []manifest.Function, jobs []manifest.Job, processes []*helpers.Helper,
) (p programs) {
	for _, f := range functions {
		p.functions = append(p.functions, function{
			name:         f.Name,
			dependsOn:    f.Spec.DependsOn,
			tcpPorts:     tcpPorts(f),
			hasFixedPort: f.Spec.Port != 0,
		})
	}
	for i := range jobs {
		p.jobDependencies = append(p.jobDependencies, jobs[i].Configuration.DependsOn...)
	}
	for _, h := range processes {
		p.processes = append(p.processes, helper{name: h.Name(), declaredName: h.DeclaredName})
	}
	if plain, _, _ := p.classifyFunctions(); len(plain) == len(functions) || len(processes) == 0 {
		return p
	}
	listeners, _ := sockowner.ListListeners() // after an error, the other signs of a backend still count
	ownPIDs := slices.Concat(s.Fleet.PIDs(manifest.FunctionNames(functions)), s.Fleet.ComponentPIDs())
	ownListeners := sockowner.SocketsHeldBy(ownPIDs, listeners)
	for i, f := range functions {
		pids := s.Fleet.PIDs([]string{f.Name})
		accepted, opened := sockowner.UnixConnections(pids)
		observed := &p.functions[i]
		observed.isRunning = len(pids) > 0
		observed.served = toEndpoints(serverPorts(f), accepted)
		observed.used = toEndpoints(sockowner.PeerPorts(pids), opened)
		observed.direct = toEndpoints(heldPorts(pids, listeners), accepted)
		observed.backends = toEndpoints(backendPorts(pids, listeners, ownListeners), opened)
	}
	for i, h := range processes {
		p.processes[i].programSockets = readSockets(h, listeners)
	}
	return p
}

func heldPorts(pids []int, listeners []sockowner.Socket) (held []int) {
	for _, listener := range sockowner.SocketsHeldBy(pids, listeners) {
		held = append(held, listener.Port)
	}
	return held
}

// tcpPorts returns the ports on which the edges accept a function's TCP clients.
func tcpPorts(f manifest.Function) (edgePorts []int) {
	for _, listen := range f.Spec.Listen {
		if listen.TCP {
			edgePorts = append(edgePorts, listen.Port)
		}
	}
	return edgePorts
}

// serverPorts returns the ports on which clients reach a function's fixed port or, through an edge or directly, its TCP
// server.
func serverPorts(f manifest.Function) (all []int) {
	if f.Spec.Port != 0 {
		all = append(all, f.Spec.Port)
	}
	for _, listen := range f.Spec.Listen {
		if listen.TCP {
			all = append(all, listen.Port, cmp.Or(listen.ReplicaPort, f.Spec.Port))
		}
	}
	return all
}

// backendPorts returns the ports of the listeners to which a function is connected, except ownListeners.
// It follows the connections of those listeners too, because findBackends sees no pooler outside the stack.
func backendPorts(serverPIDs []int, listeners, ownListeners []sockowner.Socket) (backendPorts []int) {
	for pids := serverPIDs; len(pids) > 0; {
		peerPorts := slices.DeleteFunc(sockowner.PeerPorts(pids), func(port int) bool {
			return slices.Contains(backendPorts, port)
		})
		pids = nil
		for _, listener := range listeners {
			if !slices.Contains(peerPorts, listener.Port) || slices.Contains(ownListeners, listener) {
				continue
			}
			backendPorts = append(backendPorts, listener.Port)
			if pid, _ := sockowner.FindOwner(listener); pid != 0 {
				pids = append(pids, pid)
			}
		}
	}
	return backendPorts
}

func readSockets(h *helpers.Helper, listeners []sockowner.Socket) programSockets {
	p := h.Running()
	if p == nil {
		return programSockets{}
	}
	pids := p.TreePIDs(false)
	listenPorts := heldPorts(pids, listeners)
	if h.Port != 0 { // another program may listen on it for the process
		listenPorts = append(listenPorts, h.Port)
	}
	accepted, opened := sockowner.UnixConnections(pids)
	return programSockets{
		served:             toEndpoints(listenPorts, accepted),
		used:               toEndpoints(sockowner.PeerPorts(pids), opened),
		mayListenElsewhere: sockowner.ListensOnUnixSocket(pids) || p.RunsContainer() || p.MayHaveUnmarkedServer(listeners),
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
