package shutdown

import "slices"

// function is what the order of a stop depends on, for one function.
type function struct {
	name      string
	dependsOn []string
	tcpPorts  []int // on which the edges accept its TCP clients
	isRunning bool

	programSockets
	direct []endpoint // served by its own processes, and not through an edge
	// backends are those of its peers that are neither SlimFaas nor a function, and the peers of those in turn.
	backends []endpoint
}

// helper is what the order of a stop depends on, for one entry under "processes".
type helper struct {
	name string // unique in the stack
	programSockets
}

// programs are the functions and processes that are to stop, with their sockets at the beginning of the stop.
type programs struct {
	functions []function
	processes []helper
	// prefersOneStep is set for a whole stack without TCP ports, whose edges have stopped. Its programs do not wait for
	// each other without a reason.
	prefersOneStep bool
}

// step is a part of a stop. Its programs stop together, except that a function stops before its dependencies. The next
// step begins when they have exited.
type step struct {
	functions, processes []string
	// Some of them may be waiting for a program of a later step to disconnect. If one of these outlasts its grace
	// period, the next step begins, and it gets a second one.
	waitingFunctions, waitingProcesses []string
}

// order returns the steps of a stop, so that as many programs as possible can still reach their stores when they save:
//
//  1. The functions that no TCP function needs.
//  2. The processes that may be clients of the other functions, which are the servers.
//  3. The servers. If a process stands between two of them, such as a proxy and a database, only those in front of it
//     stop, and the order continues with 2.
//  4. The remaining processes, which are or may be backends of the servers.
//
// Whether a process is a client or a backend is inferred from sockets, by findBackends. That cannot be right for a
// program that connects only to save, and every fixed order was found to lose writes that this one saves. So it gets
// no further case: the user declares what it cannot know.
func order(p programs) []step {
	plain, servers := splitByTCP(p.functions)
	if p.prefersOneStep {
		return []step{{functions: namesOf(p.functions), processes: helperNames(p.processes)}}
	}
	o := orderer{processes: p.processes}
	o.addFunctions(plain)
	o.addServers(servers)
	o.add(step{processes: helperNames(o.processes)})
	return o.steps
}

// splitByTCP separates the functions with a TCP port, and all that they depend on, from the others.
func splitByTCP(functions []function) (others, servers []function) {
	var tcpEndpoints []endpoint
	declared := make([]function, len(functions)) // without their connections
	for i, f := range functions {
		declared[i] = function{name: f.name, dependsOn: f.dependsOn}
		declared[i].served = toEndpoints(f.tcpPorts, nil)
		tcpEndpoints = append(tcpEndpoints, declared[i].served...)
	}
	return partition(functions, findNeededServers(declared, tcpEndpoints))
}

// orderer collects the steps of a stop.
type orderer struct {
	steps     []step
	processes []helper // those that are in no step yet
}

func (o *orderer) add(s step) {
	if len(s.functions)+len(s.processes) > 0 {
		o.steps = append(o.steps, s)
	}
}

func (o *orderer) addFunctions(functions []function) {
	s := step{functions: namesOf(functions)}
	for _, f := range functions {
		// A function may wait for a process to close a connection that passes no edge.
		if containsAny(usedBy(o.processes), f.direct) {
			s.waitingFunctions = append(s.waitingFunctions, f.name)
		}
	}
	o.add(s)
}

// addServers adds the steps for servers, each after those of its clients among the processes.
func (o *orderer) addServers(servers []function) {
	var asleep []function // they stop last, because a client may still wake them
	for len(servers) > 0 {
		o.addClients(servers)
		running := slices.DeleteFunc(slices.Clone(servers), func(f function) bool { return !f.isRunning })
		front, needed := partition(running, findNeededServers(running, usedBy(o.processes)))
		if len(front) == 0 || len(needed) == 0 {
			o.addFunctions(slices.Concat(servers, asleep))
			return
		}
		o.addFunctions(front)
		asleep = append(asleep, slices.DeleteFunc(servers, func(f function) bool { return f.isRunning })...)
		servers = needed
	}
}

// addClients adds the step for the processes that may need one of the servers to save their state.
func (o *orderer) addClients(servers []function) {
	var combined programSockets // the servers as if they were one program
	for _, f := range servers {
		combined.served = append(combined.served, f.served...)
		combined.used = append(combined.used, f.backends...)
	}
	clients, backends := partition(o.processes, findBackends(socketsOf(o.processes), combined))
	s := step{processes: helperNames(clients)}
	for _, p := range clients {
		// It may wait for a supposed backend to disconnect, such as a proxy in a container.
		if p.mayListen() && len(backends) > 0 {
			s.waitingProcesses = append(s.waitingProcesses, p.name)
		}
	}
	o.add(s)
	o.processes = backends
}

// partition divides the items by the corresponding element of isSelected.
func partition[T any](items []T, isSelected []bool) (others, selected []T) {
	for i, item := range items {
		if isSelected[i] {
			selected = append(selected, item)
		} else {
			others = append(others, item)
		}
	}
	return others, selected
}

func namesOf(functions []function) (names []string) {
	for _, f := range functions {
		names = append(names, f.name)
	}
	return names
}

func helperNames(processes []helper) (names []string) {
	for _, p := range processes {
		names = append(names, p.name)
	}
	return names
}

func socketsOf(processes []helper) (sockets []programSockets) {
	for _, p := range processes {
		sockets = append(sockets, p.programSockets)
	}
	return sockets
}

func usedBy(processes []helper) (used []endpoint) {
	for _, p := range processes {
		used = append(used, p.used...)
	}
	return used
}
