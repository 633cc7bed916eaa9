package dockeragent

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// inventory holds the containers that the agent has inspected: those of functions, grouped into workloads, and those of
// all Compose services. Driver.mu guards it.
type inventory struct {
	namespace string

	workloads           map[workloadKey]*workload
	workloadByContainer map[string]*workload         // by container ID
	workloadByName      map[string]*workload         // by function name
	services            map[string]*serviceContainer // by container ID
	ambiguousNames      []wire.LocalAmbiguousName    // among the services
	renames             renames
	inspectProblems     map[string]string         // by container ID
	restoredStopCauses  map[string]plan.StopCause // why containers had stopped, by ID, as loaded from the state file
}

func newInventory(namespace string) *inventory {
	return &inventory{
		namespace:           namespace,
		workloads:           map[workloadKey]*workload{},
		workloadByContainer: map[string]*workload{},
		workloadByName:      map[string]*workload{},
		services:            map[string]*serviceContainer{},
		renames:             renames{},
		inspectProblems:     map[string]string{},
	}
}

// restore takes over what the previous agent knew of the containers.
func (inv *inventory) restore(saved *savedState) {
	for id, formerName := range saved.FormerNames {
		inv.renames[id] = rename{formerName: formerName}
	}
	inv.restoredStopCauses = saved.stopCauses()
}

// forgetRestoredStopCauses is called once the planners have observed all containers.
func (inv *inventory) forgetRestoredStopCauses() { inv.restoredStopCauses = nil }

// pruneRenames forgets the renames of containers that are gone. The inventory must know all containers.
func (inv *inventory) pruneRenames() {
	maps.DeleteFunc(inv.renames, func(id string, _ rename) bool { return inv.workloadByContainer[id] == nil })
}

// containerChange is the result of storeContainer.
type containerChange struct {
	workload      *workload      // nil if the container is gone
	previous      *containerInfo // nil if it is new to that workload
	isNewWorkload bool
	affectsGraph  bool // the serviceGraph is outdated
}

// storeContainer puts a function's container into its workload. If info is nil, it removes the container.
func (inv *inventory) storeContainer(id string, info *containerInfo) (change containerChange) {
	old := inv.workloadByContainer[id]
	if old != nil && info != nil {
		inv.renames.record(time.Now(), old.containers[id], info)
		if old.containers[id].isOnlyListed { // its history was unknown
			old.planner.RemoveContainer(id)
			change.affectsGraph = true
		}
	}
	if old != nil && (info == nil || old.workloadKey != info.workloadKey()) {
		old.removeContainer(id)
		delete(inv.workloadByContainer, id)
		change.affectsGraph = true
	}
	if info == nil {
		return change
	}
	w := inv.workloads[info.workloadKey()]
	if w == nil {
		w = &workload{
			workloadKey: info.workloadKey(),
			containers:  map[string]*containerInfo{},
			readiness:   map[string]*readiness.State{},
		}
		inv.workloads[w.workloadKey] = w
		change.isNewWorkload = true
	}
	change.workload = w
	change.previous = w.containers[id]
	if change.previous == nil || change.previous.state.Name != info.state.Name || info.state.Status == plan.Removing {
		change.affectsGraph = true // the function may have another primary container
	}
	inv.workloadByContainer[id], w.containers[id] = w, info
	return change
}

// has reports whether w has not been removed.
func (inv *inventory) has(w *workload) bool { return inv.workloads[w.workloadKey] == w }

// remove deletes a workload that has no containers left. Its name remains until removeName.
func (inv *inventory) remove(w *workload) { delete(inv.workloads, w.workloadKey) }

// setName gives w the function name and the role of entry.
func (inv *inventory) setName(w *workload, entry *names.Entry) {
	w.role = entry.Role
	w.functionName = entry.FunctionName()
	inv.workloadByName[w.functionName] = w
}

// isNamed reports whether w is known under its function name.
func (inv *inventory) isNamed(w *workload) bool { return inv.workloadByName[w.functionName] == w }

// removeName makes w's function name unknown.
func (inv *inventory) removeName(w *workload) { delete(inv.workloadByName, w.functionName) }

// containersWhere returns the IDs of some containers of functions. The caller holds Driver.mu.
func (inv *inventory) containersWhere(matches func(*containerInfo) bool) (ids []string) {
	for id, w := range inv.workloadByContainer {
		if matches(w.containers[id]) {
			ids = append(ids, id)
		}
	}
	return ids
}

// needsRefresh reports whether an event may have changed what the agent knows of a container. The caller holds
// Driver.mu.
func (inv *inventory) needsRefresh(id string, e *events.Message) bool {
	if e.Type != events.NetworkEventType {
		isHealthEvent := strings.HasPrefix(string(e.Action), string(events.ActionHealthStatus))
		if known := inv.services[id]; isHealthEvent && known != nil && !known.AwaitsHealth {
			return engine.IsContainerEventWithLabel(e, label.Function) // Podman reports every check
		}
		return engine.IsContainerEventWithLabel(e, label.Function) || isServiceContainer(e.Actor.Attributes)
	}
	// Every container start causes a network event. Such an event matters only if it changes the addresses of a
	// running container, or may have fixed a configuration problem.
	if w := inv.workloadByContainer[id]; w != nil {
		info := w.containers[id]
		isBeingConnected := info.state.Status == plan.Created && info.unreachable != ""
		return info.hasProcess() || isBeingConnected || len(info.problems) > 0
	}
	return inv.services[id] != nil
}

// containersToInspect returns the containers that a full sync must inspect: the listed ones, and known ones
// that are no longer listed. Inspecting sleeping containers would be most of an idle agent's work, so they
// are skipped if the listing matches what is known. After a reconnect, events may have been lost, and nothing
// is skipped. The caller holds Driver.mu.
func (inv *inventory) containersToInspect(list []container.Summary, isFirstSyncOfConnection bool) (ids []string) {
	listed := make(map[string]bool, len(list))
	for i := range list {
		id := list[i].ID
		listed[id] = true
		w := inv.workloadByContainer[id]
		if w == nil && !isFirstSyncOfConnection && !label.InNamespace(list[i].Labels, inv.namespace) {
			continue // it belongs to another installation, and labels never change
		}
		// Neither an event nor the listing shows the failed start that ends a user's stop.
		if isFirstSyncOfConnection || w == nil || !w.planner.IsAsleep(id) || w.isKeptStopped() ||
			!w.containers[id].matchesListing(&list[i]) {
			ids = append(ids, id)
		}
	}
	for id := range inv.workloadByContainer {
		if !listed[id] {
			ids = append(ids, id)
		}
	}
	return ids
}

// matchesListing reports whether the container has no problems, and listed shows its known state, name and
// networks.
func (info *containerInfo) matchesListing(listed *container.Summary) bool {
	inspected := info.inspected
	hasProblems := len(info.problems) > 0 || info.missing.Path != ""
	if hasProblems || listed.NetworkSettings == nil || inspected.NetworkSettings == nil {
		return false
	}
	sameNetworks := maps.EqualFunc(listed.NetworkSettings.Networks, inspected.NetworkSettings.Networks,
		func(_, _ *network.EndpointSettings) bool { return true })
	return sameNetworks && listed.State == inspected.State.Status && slices.Contains(listed.Names, inspected.Name)
}
