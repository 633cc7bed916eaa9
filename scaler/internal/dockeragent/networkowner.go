package dockeragent

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/shared/function"
)

// borrowsNetwork reports whether the container uses the network of another, its owner (network_mode: service:…).
func (info *containerInfo) borrowsNetwork() bool {
	return info.inspected.HostConfig.NetworkMode.IsContainer()
}

// checkNetworkOwner records what is wrong with a borrowed network.
func (info *containerInfo) checkNetworkOwner() {
	owner := info.networkOwner
	if owner == nil {
		if info.borrowsNetwork() {
			info.problems = append(info.problems, "the container whose network it uses was removed; "+info.recreateAdvice())
		}
		return
	}
	ownerName := strings.TrimPrefix(owner.Name, "/")
	if info.hasProcess() && engine.ParseTime(owner.State.StartedAt).After(info.state.StartedAt) {
		info.addWarning("it lost its network when %s was restarted; run: docker restart %s", ownerName, info.state.Name)
	}
	if function.IsFunction(owner.Config.Labels) && isTrusted(owner.Config.Labels) && !isTrusted(info.labels) {
		info.addWarning("it is an internal caller, because it uses the address of %s; give that function the label %s: "+
			"Untrusted too", ownerName, function.AnnotationDefaultTrust)
	}
}

func isTrusted(labels map[string]string) bool {
	spec, _ := function.Parse("", labels)
	return spec.DefaultTrust == function.Trusted
}

// dependOnNetworkOwner adds the function whose network w borrows, if any, to SlimFaas/DependsOn. The caller holds
// Driver.mu.
func (deps *dependencies) dependOnNetworkOwner(w *workload, annotations map[string]string) {
	primary := w.primaryContainer()
	if primary == nil || primary.networkOwner == nil {
		return
	}
	owner := deps.inventory.workloadByContainer[primary.networkOwner.ID]
	spec, _ := function.Parse(w.name, annotations)
	if owner != nil && !slices.Contains(spec.DependsOn, owner.functionName) {
		annotations[function.AnnotationDependsOn] = strings.Join(append(spec.DependsOn, owner.functionName), ",")
	}
}

// borrowersOf returns the containers that use the network of the container ownerID. The caller holds Driver.mu.
func (inv *inventory) borrowersOf(ownerID string) (ids []string) {
	return inv.containersWhere(func(info *containerInfo) bool {
		return info.networkOwner != nil && info.networkOwner.ID == ownerID
	})
}
