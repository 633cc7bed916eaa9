package shutdown

import (
	"slices"
	"strings"
)

// processPrefix marks an entry of DependsOn that names a process.
const processPrefix = "processes:"

// function is what the order of a stop depends on, for one function.
type function struct {
	name         string
	dependsOn    []string
	tcpPorts     []int // on which the edges accept its TCP clients
	hasFixedPort bool
	isRunning    bool

	programSockets
	direct []endpoint // served by its own processes, and not through an edge
	// backends are those of its peers that are neither SlimFaas nor a function, and the peers of those in turn.
	backends []endpoint
}

// helper is what the order of a stop depends on, for one entry under "processes".
type helper struct {
	name         string // unique in the stack
	declaredName string
	programSockets
}

// programs are the functions and processes that are to stop, with their sockets at the beginning of the stop.
type programs struct {
	functions       []function
	processes       []helper
	jobDependencies []string // the names in the jobs' DependsOn
	// prefersOneStep is set for a whole stack without TCP ports. Its programs do not wait for each other without a
	// reason.
	prefersOneStep bool
}

// step is a part of a stop. Its programs stop together, except that a function stops before its dependencies. The next
// step begins when they have exited.
type step struct {
	functions, processes []string
	// Some of them may be waiting for a program of a later step to disconnect. If one of these outlasts its grace
	// period, the next step begins, and it gets a second one.
	waitingFunctions, waitingProcesses []string
	tcpPorts                           []int // of the functions
}

// order returns the steps of a stop, so that as many programs as possible can still reach their stores when they save:
//
//  1. The functions that are no servers. A server has a TCP port or a fixed port, or is named in a DependsOn.
//  2. The processes that may be clients of the servers that no TCP function needs, and then those servers.
//  3. The same for the TCP functions, and the functions that they depend on.
//  4. The remaining processes, which are or may be backends of the servers.
//
// If a process stands between two servers of 2 or 3, such as a proxy and a database, only those in front of it stop,
// and that part is repeated for the others.
//
// Whether a process is a client or a backend is inferred from sockets, by findBackends. That cannot be right for a
// program that connects only to save, but every fixed order was found to lose writes that this one saves. So it gets no
// further case: the user declares what it cannot know, and a process in a function's DependsOn counts as connected.
func order(p programs) []step {
	p = p.withDeclaredConnections()
	plain, servers, tcpServers := p.classifyFunctions()
	namesProcess := func(f function) bool { return slices.ContainsFunc(f.backends, endpoint.isDeclared) }
	if p.prefersOneStep && len(servers) == 0 && !slices.ContainsFunc(plain, namesProcess) {
		return []step{{functions: namesOf(p.functions), processes: helperNames(p.processes)}}
	}
	o := orderer{processes: p.processes}
	o.addFunctions(plain)
	if p.prefersOneStep && len(servers) > 0 {
		servers = o.addAllButKnownBackends(servers, p.isNamed)
	}
	o.addServers(servers, tcpServers)
	o.addServers(tcpServers, nil)
	o.add(step{processes: helperNames(o.processes)})
	return o.steps
}

// withDeclaredConnections returns the programs as if each function were connected to the processes in its DependsOn.
func (p programs) withDeclaredConnections() programs {
	p.functions = slices.Clone(p.functions)
	p.processes = slices.Clone(p.processes)
	for i, h := range p.processes {
		declared := []endpoint{{process: h.name}}
		p.processes[i].served = slices.Concat(h.served, declared)
		namesHelper := func(name string) bool { return strings.EqualFold(name, processPrefix+h.declaredName) }
		for j, f := range p.functions {
			if slices.ContainsFunc(f.dependsOn, namesHelper) {
				p.functions[j].backends = slices.Concat(f.backends, declared)
			}
		}
	}
	return p
}

// isNamed reports whether a DependsOn names the function.
func (p programs) isNamed(f function) bool {
	namesIt := func(other function) bool { return slices.Contains(other.dependsOn, f.name) }
	return slices.Contains(p.jobDependencies, f.name) || slices.ContainsFunc(p.functions, namesIt)
}

// classifyFunctions returns the functions of the parts 1, 2 and 3 of order.
func (p programs) classifyFunctions() (plain, servers, tcpServers []function) {
	var tcpEndpoints []endpoint
	declared := make([]function, len(p.functions)) // without their connections
	for i, f := range p.functions {
		declared[i] = function{name: f.name, dependsOn: f.dependsOn}
		declared[i].served = toEndpoints(f.tcpPorts, nil)
		tcpEndpoints = append(tcpEndpoints, declared[i].served...)
	}
	others, tcpServers := partition(p.functions, findNeededServers(declared, tcpEndpoints))
	for _, f := range others {
		if f.hasFixedPort || p.isNamed(f) {
			servers = append(servers, f)
		} else {
			plain = append(plain, f)
		}
	}
	return plain, servers, tcpServers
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

func (o *orderer) addFunctions(functions []function) { o.add(o.stepOf(functions)) }

func (o *orderer) stepOf(functions []function) step {
	s := step{functions: namesOf(functions)}
	for _, f := range functions {
		s.tcpPorts = append(s.tcpPorts, f.tcpPorts...)
		// A function may wait for a process to close a connection that passes no edge.
		if containsAny(usedBy(o.processes), f.direct) {
			s.waitingFunctions = append(s.waitingFunctions, f.name)
		}
	}
	return s
}

// addServers adds the steps for servers, each after those of its clients among the processes. The later functions
// keep their backends.
func (o *orderer) addServers(servers, later []function) {
	var asleep []function // they stop last, because a client may still wake them
	for len(servers) > 0 {
		o.addClients(servers, later)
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
func (o *orderer) addClients(servers, later []function) {
	combined := combine(servers)
	combined.used = append(combined.used, combine(later).used...)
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

// addAllButKnownBackends is for a stack that prefers one step. After the clients, it adds the processes that only may
// be backends, because they may as well be idle workers. They stop before the named servers, but together with the
// others, as nothing says which needs which. It returns the remaining servers.
func (o *orderer) addAllButKnownBackends(servers []function, isNamed func(function) bool) (remaining []function) {
	o.addClients(servers, nil)
	used := withEndpointsOfBackends(combine(servers).used, socketsOf(o.processes))
	var isKnown []bool
	for _, p := range o.processes {
		isKnown = append(isKnown, p.servesAny(used))
	}
	uncertain, known := partition(o.processes, isKnown)
	if len(uncertain) == 0 {
		return servers
	}
	o.processes = known
	stays := findNeededServers(servers, usedBy(known))
	for i, f := range servers {
		stays[i] = stays[i] || isNamed(f)
	}
	unnamed, remaining := partition(servers, stays)
	s := o.stepOf(unnamed)
	s.processes = helperNames(uncertain)
	if len(remaining) > 0 {
		s.waitingProcesses = s.processes
	}
	o.add(s)
	return remaining
}

// combine describes servers as if they were one program.
func combine(servers []function) (combined programSockets) {
	for _, f := range servers {
		combined.served = append(combined.served, f.served...)
		combined.used = append(combined.used, f.backends...)
	}
	return combined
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
