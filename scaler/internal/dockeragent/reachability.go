package dockeragent

import (
	"cmp"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Reasons why edges cannot call a container. External callers see them, so they name no network.
const (
	unreachableOnHost      = "it uses the host's network"
	unreachableOnNetworks  = "it shares no network with SlimFaas"
	unreachableOwner       = "it uses the network of a container that shares no network with SlimFaas"
	unreachableWithoutPort = "it uses another container's network and has no " + function.AnnotationPort
)

// setAddress sets the address from the first network shared with the edges, or the reason why there is none.
func (info *containerInfo) setAddress(networks []string) {
	holder := cmp.Or(info.networkOwner, info.inspected)
	addresses, isAttached := engine.AddressesOnNetworks(holder, networks)
	switch {
	case holder.HostConfig.NetworkMode.IsHost():
		info.unreachable = unreachableOnHost
	case !isAttached && info.borrowsNetwork():
		info.unreachable = unreachableOwner
	case !isAttached:
		info.unreachable = unreachableOnNetworks
	case info.borrowsNetwork() && info.spec.Port == 0:
		info.unreachable = unreachableWithoutPort
	case info.state.Status == plan.Running:
		info.address = firstOrEmpty(addresses)
	}
	// A borrowed address is often that of a VPN or tunnel, which relays for anyone. It is internal only if its owner
	// is a function, which then publishes it.
	if info.hasProcess() && !info.borrowsNetwork() {
		info.addresses = addresses
	}
}

func (info *containerInfo) hasProcess() bool {
	return info.state.Status == plan.Running || info.state.Status == plan.Paused
}

func (info *containerInfo) isStopped() bool {
	return info.state.Status == plan.Exited || info.state.Status == plan.Created
}

func (info *containerInfo) publishesPort() bool {
	config := cmp.Or(info.networkOwner, info.inspected).HostConfig
	return config.PublishAllPorts || len(config.PortBindings) > 0
}

// describeReachability adds to w's state whether edges can call it, and what follows if not. The caller holds
// Driver.mu.
func (p *publisher) describeReachability(w *workload, state *wire.LocalWorkload) {
	primary := w.primaryContainer()
	if primary == nil {
		return
	}
	state.SharesHostAddress = primary.borrowsNetwork()
	state.UnreachableReason = primary.unreachable
	if !primary.hasProcess() && p.inventory.isBeingReplaced(w) &&
		p.publishedState.Workload(w.functionName).UnreachableReason == "" {
		state.UnreachableReason = "" // the tool connects the new container a moment later, so calls must keep waiting
	}
	state.NoScaleDownReason = p.dependencies.noScaleDownReason(w)
	if advice := p.reachabilityAdvice(w, primary); advice != "" {
		state.DriverWarnings = append(state.DriverWarnings, advice)
	}
}

// noScaleDownReason returns why w must keep running, or "". No call wakes an unreachable function, so it may sleep only
// if functions are its only clients. The caller holds Driver.mu.
func (deps *dependencies) noScaleDownReason(w *workload) string {
	primary := w.primaryContainer()
	if primary == nil || primary.unreachable == "" {
		return ""
	}
	prefix := "it is never put to sleep, because " + primary.unreachable
	switch services := deps.dependentServices(w, true); {
	case primary.unreachable == unreachableOnHost:
		return prefix
	case primary.publishesPort():
		return prefix + ", and it publishes a port whose clients could not wake it"
	case len(services) > 0:
		return prefix + ", and the running service " + services[0] + " depends on it but is not a function"
	case !deps.hasDependentFunction(w):
		return prefix + ", and no function depends on it"
	}
	return ""
}

// hasDependentFunction reports whether another function wakes w: one that depends on it, or a reachable member of its
// wake group. The caller holds Driver.mu.
func (deps *dependencies) hasDependentFunction(w *workload) bool {
	services := deps.graph().services
	if own := services[w.functionName].Spec; own != nil && own.WakeGroup != "" {
		for name, other := range deps.inventory.workloadByName {
			primary := other.primaryContainer()
			spec := services[name].Spec
			if primary != nil && primary.unreachable == "" && spec != nil && spec.WakeGroup == own.WakeGroup {
				return true
			}
		}
	}
	return len(deps.dependentFunctions(w)) > 0
}

// reachabilityAdvice returns what to do about an unreachable function, or "" if it is fine as it is. A database must
// never be sent to a shared network, where its name may resolve to that of another project. The caller holds Driver.mu.
func (p *publisher) reachabilityAdvice(w *workload, primary *containerInfo) string {
	switch {
	case primary.unreachable == unreachableOnHost:
		return function.HostNetworkWarning
	case primary.unreachable == "", p.dependencies.hasDependentFunction(w):
		return ""
	case primary.unreachable == unreachableWithoutPort:
		return function.BorrowedNetworkWarning
	}
	networks := cmp.Or(strings.Join(p.own.identity().networks, ", "), "default") // outside a container, any will do
	service := "its service"
	if primary.networkOwner != nil {
		service = "the service of " + strings.TrimPrefix(primary.networkOwner.Name, "/")
	}
	return "if it is a database or another dependency, leave it on its private network and name it in the " +
		function.AnnotationDependsOn + " of its application; if it is an application that SlimFaas should call, give " +
		service + ", in addition to its own, one of these networks: [" + networks + "]"
}
