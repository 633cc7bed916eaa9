package shutdown

import "slices"

// endpoint is what a client is connected to: a TCP port, the server's end of a Unix connection, or a process that a
// DependsOn names.
type endpoint struct {
	port         int
	unixSocketID uint64
	process      string
}

func (e endpoint) isDeclared() bool { return e.process != "" }

// programSockets describes how a process or a function uses the network.
type programSockets struct {
	served, used []endpoint
	// mayListenElsewhere is set for a Unix socket, and for a container or a daemon, whose sockets are not the process's.
	mayListenElsewhere bool
}

func (p programSockets) servesAny(endpoints []endpoint) bool { return containsAny(p.served, endpoints) }

func (p programSockets) mayListen() bool {
	return p.mayListenElsewhere || slices.ContainsFunc(p.served, func(e endpoint) bool { return !e.isDeclared() })
}

// findBackends reports for each process whether it must outlast the servers.
func findBackends(processes []programSockets, servers programSockets) (isBackend []bool) {
	// If no process owns a backend's port, any of them may be the script that stops that backend. Unix sockets do not
	// count, because servers also use them for the system's log and name service.
	hasDetachedBackend := slices.ContainsFunc(servers.used, func(e endpoint) bool {
		isOwner := func(p programSockets) bool { return slices.Contains(p.served, e) }
		return e.port != 0 && !slices.ContainsFunc(processes, isOwner)
	})
	servers.used = withEndpointsOfBackends(servers.used, processes)
	called := withEndpointsOfClients(servers, processes)
	for _, p := range processes {
		switch {
		case p.servesAny(servers.used):
			isBackend = append(isBackend, true)
		case containsAny(p.used, called):
			isBackend = append(isBackend, false)
		default:
			isBackend = append(isBackend, p.mayListen() || hasDetachedBackend)
		}
	}
	return isBackend
}

// withEndpointsOfBackends returns the used endpoints, and those that the processes behind them use in turn.
func withEndpointsOfBackends(used []endpoint, processes []programSockets) []endpoint {
	all := slices.Clone(used)
	for i := 0; i < len(all); i++ {
		for _, p := range processes {
			if slices.Contains(p.served, all[i]) {
				all = appendMissing(all, p.used)
			}
		}
	}
	return all
}

// withEndpointsOfClients returns the endpoints of the servers, and those of their direct and indirect clients. A
// client's own clients must stop with it, because it may wait for them to disconnect before it saves.
func withEndpointsOfClients(servers programSockets, processes []programSockets) []endpoint {
	all := slices.Clone(servers.served)
	for i := 0; i < len(all); i++ {
		for _, p := range processes {
			if slices.Contains(p.used, all[i]) && !p.servesAny(servers.used) {
				all = appendMissing(all, p.served)
			}
		}
	}
	return all
}

// findNeededServers reports for each function whether it serves one of the used endpoints, or whether one that does
// needs it through a connection or a dependency.
func findNeededServers(functions []function, used []endpoint) (isNeeded []bool) {
	isNeeded = make([]bool, len(functions))
	var mark func(used []endpoint, dependsOn []string)
	mark = func(used []endpoint, dependsOn []string) {
		for i, f := range functions {
			if !isNeeded[i] && (f.servesAny(used) || slices.Contains(dependsOn, f.name)) {
				isNeeded[i] = true
				mark(f.used, f.dependsOn)
			}
		}
	}
	mark(used, nil)
	return isNeeded
}

func appendMissing(all, more []endpoint) []endpoint {
	for _, e := range more {
		if !slices.Contains(all, e) {
			all = append(all, e)
		}
	}
	return all
}

func containsAny(all, wanted []endpoint) bool {
	return slices.ContainsFunc(wanted, func(e endpoint) bool { return slices.Contains(all, e) })
}
