package components

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
	"github.com/slimfaas/slimfaas/shared/function"
)

// AssignPorts assigns all ports. If the stack accepts clients and the entry port is taken, it
// moves to the next one and returns a note about that.
func AssignPorts(o Options, block *ports.Block) (ports.Assignments, []string, error) {
	c := &o.Manifest.Cluster
	var firstBusy, busy *ports.BusyError
	for retries := 0; ; retries++ {
		var assignedPorts ports.Assignments
		var err error
		if o.AcceptClients {
			err = block.Claim(c.EntrypointPort, c.Edges, "the entry point")
		}
		if err == nil {
			assignedPorts, err = choosePorts(o.StateDir, o.Manifest, block, o.DockerDriverDir != "")
		}
		switch {
		case err == nil && firstBusy != nil:
			return assignedPorts, []string{
				fmt.Sprintf("port %d is in use by %s, so SlimFaas uses port %d",
					firstBusy.Port, cmp.Or(firstBusy.Holder, "a process of another user"), c.EntrypointPort),
			}, nil
		case !o.AcceptClients || !errors.As(err, &busy) || busy.Port < c.EntrypointPort ||
			busy.Port >= c.EntrypointPort+c.Edges || retries == maxEntryPortRetries:
			return assignedPorts, nil, err
		case firstBusy == nil:
			firstBusy = busy
		}
		c.EntrypointPort = busy.Port + 1
	}
}

// maxEntryPortRetries limits how many busy entry ports are skipped.
const maxEntryPortRetries = 50

// choosePorts assigns the components' ports, avoiding every port that the manifest mentions.
func choosePorts(
	state stackdir.Dir, m *manifest.Manifest, block *ports.Block, inContainer bool,
) (ports.Assignments, error) {
	reserved := map[int]bool{}
	for _, p := range m.Processes {
		reserved[p.Port] = true
		if p.Port > 0 {
			if holder := ports.DescribeListener(p.Port); holder != "" {
				return nil, &ports.BusyError{Port: p.Port, NeededBy: "process " + p.Name, Holder: holder}
			}
		}
	}
	for _, f := range m.Functions {
		reserved[f.Spec.Port] = true
		for _, p := range f.Spec.Listen {
			reserved[p.Port] = true
			reserved[p.ReplicaPort] = true
		}
		if _, port, err := net.SplitHostPort(strings.TrimPrefix(f.DebugURL, "http://")); err == nil {
			number, _ := strconv.Atoi(port) // manifest validation has checked the port
			reserved[number] = true
		}
	}
	requests := portRequests(m.Cluster)
	if inContainer {
		requests = containerPorts(m.Cluster.EntrypointPort)
	}
	return block.AssignPorts(state.Path("ports.json"), requests, func(port int) bool {
		return m.Ports.Contains(port) || reserved[port]
	})
}

// portRequests returns a request for each port of a stack. c.Nodes is the number of queue nodes.
func portRequests(c manifest.Cluster) []ports.Request {
	var all []ports.Request
	for i := range c.Nodes {
		raftPort := 0
		if c.RaftPortBase > 0 {
			raftPort = c.RaftPortBase + i
		}
		all = append(all, ports.Request{Process: queueName(i), Purpose: "raft", FixedPort: raftPort})
		// "bus" is for clients of the message bus, and "routes" for the bus's connections between nodes.
		for _, purpose := range []string{"api", "admin", "bus", "routes"} {
			all = append(all, ports.Request{Process: queueName(i), Purpose: purpose})
		}
	}
	for i := range c.Edges {
		all = append(all, ports.Request{Process: edgeName(i), Purpose: "public", FixedPort: c.EntrypointPort + i})
		// The dashboard is served by the listener with the purpose "internal".
		all = append(all, dashboardPortRequest(c, i))
		// "stack" is the port of SLIMFAAS_URL.
		for _, purpose := range []string{"websocket", "admin", "stack"} {
			all = append(all, ports.Request{Process: edgeName(i), Purpose: purpose})
		}
	}
	for i := range c.Scalers {
		for _, purpose := range []string{"api", "admin"} {
			all = append(all, ports.Request{Process: scalerName(i), Purpose: purpose})
		}
	}
	return all
}

// hasAutomaticPorts reports whether functions get an HTTP port without asking. The edge opens such ports on the host
// of its public address, and nothing may be opened to the network unasked. Several edges cannot share a port.
func (p launchPlan) hasAutomaticPorts() bool {
	return p.cluster.Edges == 1 && p.isLoopbackOnly()
}

// listenPorts returns the ports that the functions of `slimfaas up` may ask for: all but those of the components.
func (p launchPlan) listenPorts() (ranges function.PortRanges) {
	const maxPort = 65535
	excluded := []int{maxPort + 1}
	for _, portByPurpose := range p.ports {
		excluded = slices.AppendSeq(excluded, maps.Values(portByPurpose))
	}
	slices.Sort(excluded)
	first := 1
	for _, port := range excluded {
		if port > first {
			ranges = append(ranges, function.PortRange{First: first, Last: port - 1})
		}
		first = port + 1
	}
	return ranges
}
