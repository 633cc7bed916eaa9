package dockeragent

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
)

// choosePort finds the port that receives the container's calls.
func (info *containerInfo) choosePort() {
	bindings := info.inspected.HostConfig.PortBindings
	var publishedPorts []int
	for _, port := range slices.Concat(slices.Collect(maps.Keys(info.inspected.Config.ExposedPorts)),
		slices.Collect(maps.Keys(bindings))) {
		if port.Proto() == network.TCP {
			info.exposedPorts = append(info.exposedPorts, int(port.Num()))
			if len(bindings[port]) > 0 {
				publishedPorts = append(publishedPorts, int(port.Num()))
			}
		}
	}
	info.exposedPorts = slices.Compact(slices.Sorted(slices.Values(info.exposedPorts)))
	publishedPorts = slices.Compact(slices.Sorted(slices.Values(publishedPorts)))
	if info.unreachable != "" {
		return
	}
	info.port = info.spec.ContainerPort(info.exposedPorts)
	info.isPortGuessed = info.port != info.spec.Port
	if info.port == 0 {
		info.addWarning(`it exposes no port, so it cannot be called; add to its service: expose: ["8080"]`)
	}
	if len(publishedPorts) > 0 && !info.state.IsClone {
		info.addWarning("it publishes port %s on the host, where connections fail while it is asleep; "+
			"call it through SlimFaas and remove ports: from its service",
			joinPorts(publishedPorts))
	}
}

// joinPorts lists sorted ports, with three or more consecutive ones as a range.
func joinPorts(ports []int) string {
	var fields []string
	for len(ports) > 0 {
		n := 1
		for n < len(ports) && ports[n] == ports[0]+n {
			n++
		}
		if n < 3 {
			n = 1
			fields = append(fields, strconv.Itoa(ports[0]))
		} else {
			fields = append(fields, fmt.Sprintf("%d-%d", ports[0], ports[n-1]))
		}
		ports = ports[n:]
	}
	return strings.Join(fields, ", ")
}

// portChoiceWarnings asks the user to choose among several ports. Calls never move to a port just because it is open,
// since that may be an admin port.
func (info *containerInfo) portChoiceWarnings(otherOpenPorts []int) []string {
	if !info.isPortGuessed || len(info.exposedPorts) < 2 {
		return nil
	}
	text := fmt.Sprintf("it exposes the ports %s, and calls go to %d", joinPorts(info.exposedPorts), info.port)
	example := info.exposedPorts[0]
	if len(otherOpenPorts) > 0 {
		text += "; of the others, it accepts connections on " + joinPorts(otherOpenPorts)
		example = otherOpenPorts[0]
	}
	return []string{fmt.Sprintf(`%s; to choose one, add the label %s: "%d"`, text, function.AnnotationPort, example)}
}

// readyFor returns the dependents that no longer wait for w's guessed port: all of them if another port is open, and
// otherwise those that run the same image, from which a worker inherits its port. The caller holds Driver.mu.
func (deps *dependencies) readyFor(w *workload) (dependents []string) {
	primary := w.primaryContainer()
	if primary == nil || w.planner.IsOneShot {
		return nil
	}
	isUp := slices.ContainsFunc(w.planner.Replicas(), func(r plan.Replica) bool {
		return r.ID == primary.state.ID && r.Phase == plan.Up
	})
	switch r := w.readiness[primary.state.ID]; {
	case !isUp, r.WasReady, !r.IsPortOverdue:
		return nil
	case len(r.OtherOpenPorts) > 0:
		return []string{"*"}
	}
	for _, dependent := range deps.dependentFunctions(w) {
		other := dependent.primaryContainer()
		if other.image == primary.image || other.inspected.Image == primary.inspected.Image {
			dependents = append(dependents, dependent.functionName)
		}
	}
	slices.Sort(dependents)
	return dependents
}
