package dockeragent

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/events"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// dependent is a Compose service that has depends_on and is neither a function nor a job.
type dependent struct {
	project, service string
	dependsOn        []string // names of services
}

// readDependent reads a container's labels. ok is false if the container is no dependent.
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

// listDependents replaces the known dependents with those that the engine lists. A failure only costs a warning.
func (d *Driver) listDependents(ctx context.Context) {
	list, err := d.engine.labelled(ctx, composeDepends)
	if err != nil {
		d.o.Log.Debug("services with depends_on not listed", "err", err)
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

// trackDependent follows the creation and removal of dependents between two listings. The lock is held.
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
			d.publish(w)
		}
	}
}

// dependentWarnings names the services that lose a function whenever it sleeps. The lock is held.
func (d *Driver) dependentWarnings(w *workload) (all []string) {
	first := w.original()
	if first == nil {
		return nil
	}
	for _, one := range d.dependents {
		if one.project == w.project && slices.Contains(one.dependsOn, first.labels[composeService]) {
			all = append(all, function.DependentServiceWarning(one.service))
		}
	}
	if len(all) == 0 {
		return nil
	}
	spec, _ := function.Parse(w.name, first.labels)
	if spec.ReplicasMin > 0 {
		return nil
	}
	slices.Sort(all)
	return slices.Compact(all)
}
