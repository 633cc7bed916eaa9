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
// name, but they scaled only that one, and at their start preferred their own project and then the oldest.
func (d *Driver) workloadsByPrecedence() []*workload {
	isSleepingOwner := d.findSleepingOwners()
	return slices.SortedFunc(maps.Values(d.workloads), func(a, b *workload) int {
		return cmp.Or(
			trueFirst(strings.Contains(a.name, "."), strings.Contains(b.name, ".")), // before it becomes a qualified name
			trueFirst(a.hasClone(), b.hasClone()),
			trueFirst(isSleepingOwner[a], isSleepingOwner[b]),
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

func (w *workload) hasClone() bool {
	for _, info := range w.containers {
		if info.state.IsClone {
			return true
		}
	}
	return false
}

// findSleepingOwners returns the workloads that an earlier agent appears to have put to sleep. A reboot also stops
// containers, so a stop counts only if no other workload of that name has an unexplained stop, and none has started
// since. The caller holds d.mu.
func (d *Driver) findSleepingOwners() map[*workload]bool {
	lastStart := map[string]time.Time{}
	stopped := map[string][]*containerInfo{}
	for id, w := range d.workloadByContainer {
		info := w.containers[id]
		if info.state.StartedAt.After(lastStart[w.name]) {
			lastStart[w.name] = info.state.StartedAt
		}
		_, isServer := d.savedStartTimes[id] // and not stopped by its user
		if isServer && w.planner.IsAsleep(id) {
			stopped[w.name] = append(stopped[w.name], info)
		}
	}
	owners := map[*workload]bool{}
	for name, containers := range stopped {
		w := d.workloadByContainer[containers[0].state.ID]
		isForeign := func(info *containerInfo) bool { return info.project != w.project }
		isAsleep := func(info *containerInfo) bool { return info.looksPutToSleep(lastStart[name]) }
		owners[w] = !slices.ContainsFunc(containers, isForeign) && slices.ContainsFunc(containers, isAsleep)
	}
	return owners
}

// looksPutToSleep reports whether a container is paused as its labels ask, or has exited after since without a crash.
func (info *containerInfo) looksPutToSleep(since time.Time) bool {
	if info.state.Status == plan.Paused {
		return asksToPause(info.labels)
	}
	const interrupted, killed, terminated = 130, 137, 143
	isCleanStop := slices.Contains([]int{0, interrupted, killed, terminated}, info.state.ExitCode) &&
		!info.inspected.State.OOMKilled
	// Some programs exit with an error when they are stopped. After a crash, the engine would have restarted them.
	return info.state.ExitedAt.After(since) && (isCleanStop || info.state.AlwaysRestarts)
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
