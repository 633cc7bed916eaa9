package dockeragent

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var _ localapi.Names = (*Driver)(nil)

func (k workloadKey) service() names.Service {
	return names.Service{Project: k.project, ShortName: k.name}
}

// nameInitialWorkloads names the workloads of the first sync, and notes which services vanished while the agent was
// not running. The caller holds d.mu.
func (d *Driver) nameInitialWorkloads() {
	for service := range d.names {
		if d.workloads[workloadKey{service.Project, service.ShortName}] == nil {
			d.recordGone(service)
		}
	}
	for _, w := range d.workloadsByPrecedence() {
		d.names.Add(w.service(), d.opts.Namespace)
	}
	d.applyNames()
}

// workloadsByPrecedence orders workloads that are found together. Earlier releases did not record which of them had a
// name, but they put only that one to sleep, and at their start preferred their own project and then the oldest.
func (d *Driver) workloadsByPrecedence() []*workload {
	wasScaled := d.findScaledWorkloads()
	return slices.SortedFunc(maps.Values(d.workloads), func(a, b *workload) int {
		return cmp.Or(
			trueFirst(strings.Contains(a.name, "."), strings.Contains(b.name, ".")), // before it becomes a qualified name
			trueFirst(wasScaled[a], wasScaled[b]),
			trueFirst(a.project == d.ownProject, b.project == d.ownProject),
			a.oldestCreationTime().Compare(b.oldestCreationTime()),
			cmp.Compare(a.project, b.project),
		)
	})
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// findScaledWorkloads returns the workloads that an earlier agent appears to have cloned or put to sleep. A stop does
// not count if a container of the same name has started since, because a reboot may have caused it. The caller holds
// d.mu.
func (d *Driver) findScaledWorkloads() map[*workload]bool {
	lastStart := map[string]time.Time{}
	for id, w := range d.workloadByContainer {
		if startedAt := w.containers[id].state.StartedAt; startedAt.After(lastStart[w.name]) {
			lastStart[w.name] = startedAt
		}
	}
	wasScaled := map[*workload]bool{}
	for id, w := range d.workloadByContainer {
		state := w.containers[id].state
		_, isServer := d.savedStartTimes[id] // and not stopped by its user
		isLatestStop := state.Status == plan.Paused || state.ExitedAt.After(lastStart[w.name])
		if state.IsClone || (isServer && isLatestStop && w.planner.IsAsleep(id)) {
			wasScaled[w] = true
		}
	}
	return wasScaled
}

func (w *workload) oldestCreationTime() time.Time {
	oldest := time.Now()
	for _, info := range w.containers {
		if info.createdAt.Before(oldest) {
			oldest = info.createdAt
		}
	}
	return oldest
}

// applyNames saves d.names, and then publishes the workloads whose names have changed. The caller holds d.mu.
func (d *Driver) applyNames() {
	d.saveNames()
	changedProjects := map[string]bool{}
	for _, w := range d.workloads {
		entry := d.names[w.service()]
		if w.role == entry.Role {
			continue
		}
		if w.functionName != entry.FunctionName() {
			d.unpublish(w)
		}
		w.role = entry.Role
		w.functionName = entry.FunctionName()
		d.workloadByName[w.functionName] = w
		changedProjects[w.project] = true
		if w.role == names.Duplicate {
			d.opts.Log.Info("short name belongs to another project", "fn", w.functionName, "name", w.name)
		}
	}
	for project := range changedProjects {
		d.republishProject(project)
	}
}

// unpublish removes w's function. The caller holds d.mu.
func (d *Driver) unpublish(w *workload) {
	d.publishedState.Delete(w.functionName)
	delete(d.workloadByName, w.functionName)
}

// SettleClaim implements localapi.Names.
func (d *Driver) SettleClaim(claim wire.LocalClaim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.names.Settle(claim.Function, claim.Granted)
	d.applyNames()
}

// ReleaseName implements localapi.Names.
func (d *Driver) ReleaseName(request wire.LocalRelease) (project string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	project, err = d.names.Release(request.Name, request.Project)
	if errors.Is(err, names.ErrNotOwned) {
		return "", localapi.ErrUnknownFunction
	}
	d.applyNames()
	return project, err
}
