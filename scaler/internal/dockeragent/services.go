package dockeragent

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/events"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// dependentService is a Compose service that has depends_on and is neither a function nor a job. It is tracked only
// to warn that a function it depends on may sleep.
type dependentService struct {
	project, service string
	dependsOn        []string // service names
}

// dependentFromLabels returns the service that a container belongs to. ok is false if it is not a
// dependentService.
func dependentFromLabels(image string, labels map[string]string) (dep dependentService, ok bool) {
	if labels[composeDependsOn] == "" || labels[composeOneOff] == "True" ||
		isFunction(labels) || job.IsJob(labels) || function.IsSlimFaasImage(image) {
		return dep, false
	}
	dep = dependentService{project: labels[composeProject], service: labels[composeService]}
	for entry := range strings.SplitSeq(labels[composeDependsOn], ",") {
		service, _, _ := strings.Cut(entry, ":")
		dep.dependsOn = append(dep.dependsOn, service)
	}
	return dep, true
}

// refreshDependents replaces d.dependents with the dependent services of all containers that Docker lists. An
// error is only logged, because the list is used for nothing but warnings.
func (d *Driver) refreshDependents(ctx context.Context) {
	containers, err := d.engine.listByLabels(ctx, composeDependsOn)
	if err != nil {
		d.opts.Log.Debug("services with depends_on not listed", "err", err)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.dependents)
	for i := range containers {
		if dep, ok := dependentFromLabels(containers[i].Image, containers[i].Labels); ok {
			d.dependents[containers[i].ID] = dep
		}
	}
}

// updateDependentsFromEvent keeps d.dependents current between two calls of refreshDependents, by applying a
// container's create or destroy event. The caller holds d.mu.
func (d *Driver) updateDependentsFromEvent(e *events.Message) {
	dep, ok := dependentFromLabels(e.Actor.Attributes["image"], e.Actor.Attributes)
	switch {
	case ok && e.Action == events.ActionDestroy:
		delete(d.dependents, e.Actor.ID)
	case ok && e.Action == events.ActionCreate:
		d.dependents[e.Actor.ID] = dep
	default:
		return
	}
	for _, w := range d.workloads {
		if w.project == dep.project {
			d.publishWorkload(w)
		}
	}
}

// dependentWarnings returns a warning for each service that depends on w and would break while it sleeps. The
// caller holds d.mu.
func (d *Driver) dependentWarnings(w *workload) (warnings []string) {
	primary := w.primaryContainer()
	if primary == nil {
		return nil
	}
	for _, dep := range d.dependents {
		if dep.project == w.project && slices.Contains(dep.dependsOn, primary.labels[composeService]) {
			warnings = append(warnings, function.DependentServiceWarning(dep.service))
		}
	}
	if len(warnings) == 0 {
		return nil
	}
	spec, _ := function.Parse(w.name, primary.labels)
	if spec.ReplicasMin > 0 || len(spec.Listen) > 0 { // with a port on the edge, connections can wake it
		return nil
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}
