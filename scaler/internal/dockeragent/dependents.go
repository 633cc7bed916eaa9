package dockeragent

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/events"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// dependent is a Compose service that has depends_on and is neither a function nor a job. It is tracked only
// to warn that a function it depends on may sleep.
type dependent struct {
	project, service string
	dependsOn        []string // service names
}

// readDependent reads a container's labels. ok is false if the container is not a dependent.
func readDependent(image string, labels map[string]string) (found dependent, ok bool) {
	if labels[composeDepends] == "" || labels[composeOneOff] == "True" ||
		isFunction(labels) || job.Annotated(labels) || function.IsSlimFaasImage(image) {
		return found, false
	}
	found = dependent{project: labels[composeProject], service: labels[composeService]}
	for entry := range strings.SplitSeq(labels[composeDepends], ",") {
		service, _, _ := strings.Cut(entry, ":")
		found.dependsOn = append(found.dependsOn, service)
	}
	return found, true
}

// listDependents replaces the known dependents with those that the engine lists. If that fails, only the
// warnings about them are affected.
func (d *Driver) listDependents(ctx context.Context) {
	list, err := d.engine.listByLabels(ctx, composeDepends)
	if err != nil {
		d.opts.Log.Debug("services with depends_on not listed", "err", err)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.dependents)
	for i := range list {
		if found, ok := readDependent(list[i].Image, list[i].Labels); ok {
			d.dependents[list[i].ID] = found
		}
	}
}

// trackDependent follows the creation and removal of dependents between two listings. The caller holds d.mu.
func (d *Driver) trackDependent(e *events.Message) {
	found, ok := readDependent(e.Actor.Attributes["image"], e.Actor.Attributes)
	switch {
	case ok && e.Action == events.ActionDestroy:
		delete(d.dependents, e.Actor.ID)
	case ok && e.Action == events.ActionCreate:
		d.dependents[e.Actor.ID] = found
	default:
		return
	}
	for _, w := range d.workloads {
		if w.project == found.project {
			d.publishWorkload(w)
		}
	}
}

// dependentWarnings returns a warning for each service that depends on w and would break while it sleeps. The
// caller holds d.mu.
func (d *Driver) dependentWarnings(w *workload) (all []string) {
	primary := w.primaryContainer()
	if primary == nil {
		return nil
	}
	for _, dep := range d.dependents {
		if dep.project == w.project && slices.Contains(dep.dependsOn, primary.labels[composeService]) {
			all = append(all, function.DependentServiceWarning(dep.service))
		}
	}
	if len(all) == 0 {
		return nil
	}
	spec, _ := function.Parse(w.name, primary.labels)
	if spec.ReplicasMin > 0 {
		return nil
	}
	slices.Sort(all)
	return slices.Compact(all)
}
