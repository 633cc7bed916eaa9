package dockeragent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

// findListed returns the listing of a container that has one of the labels, or nil if there is none. An error means
// that the engine does not respond.
func (e *engine) findListed(ctx context.Context, id string, labels ...string) (*container.Summary, error) {
	for _, label := range labels {
		list, err := e.listByLabels(ctx, label)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(list, func(c container.Summary) bool { return c.ID == id }); i >= 0 {
			return &list[i], nil
		}
	}
	return nil, nil
}

func listedName(listed *container.Summary) string {
	return strings.TrimPrefix(firstOrEmpty(listed.Names), "/")
}

// inspectProblem describes a container that the engine lists, but that cannot be inspected.
func inspectProblem(name string, err error) string {
	return fmt.Sprintf("the container %s cannot be inspected (%v); if that persists, remove it and create it again",
		name, err)
}

// describeUninspectable returns what the listing shows of a container whose inspection has failed with inspectErr. It
// returns nil if the container is gone, and an error if the engine does not respond.
func (d *Driver) describeUninspectable(ctx context.Context, id string, inspectErr error) (*containerInfo, error) {
	listed, err := d.engine.findListed(ctx, id, labelFunction, compose.LabelService)
	if listed == nil {
		return nil, err
	}
	settings := &container.NetworkSettings{Networks: map[string]*network.EndpointSettings{}}
	if listed.NetworkSettings != nil {
		maps.Copy(settings.Networks, listed.NetworkSettings.Networks)
	}
	d.mu.Lock()
	networks := d.networks
	d.mu.Unlock()
	info := newContainerInfo(&container.InspectResponse{
		ID:              id,
		Name:            "/" + listedName(listed),
		Config:          &container.Config{Image: listed.Image, Labels: listed.Labels},
		HostConfig:      &container.HostConfig{},
		NetworkSettings: settings,
		State:           &container.State{Status: listed.State, ExitCode: -1}, // it is not known to have completed
	}, nil, networks)
	info.isOnlyListed = true
	info.problems = []string{inspectProblem(info.state.Name, inspectErr)}
	info.warnings = nil
	return info, nil
}

// inspectTemplate inspects the container that defines a job. One that failed last time may hang again, and must not
// delay the events of every run at every sync.
func (r *runManager) inspectTemplate(ctx context.Context, id string) (*container.InspectResponse, error) {
	if !slices.Contains(r.uninspectableIDs, id) {
		return r.engine.inspectContainer(ctx, id)
	}
	ctx, cancel := context.WithTimeout(ctx, maxSyncStall)
	defer cancel()
	return r.engine.inspectContainer(ctx, id)
}

// recordInspectProblem notes whether a container could be inspected. info is nil if it is gone. A failure may be brief,
// so it returns false if info must not replace the result of an earlier inspection. The caller holds d.mu.
func (d *Driver) recordInspectProblem(id string, info *containerInfo) (isUsable, hasChanged bool) {
	before := d.inspectProblems[id]
	if info == nil || !info.isOnlyListed {
		delete(d.inspectProblems, id)
		return true, before != ""
	}
	d.inspectProblems[id] = info.problems[0]
	hasChanged = before != info.problems[0]
	if w := d.workloadByContainer[id]; w != nil {
		return w.containers[id].isOnlyListed, hasChanged
	}
	return d.services[id] == nil || d.services[id].isOnlyListed, hasChanged
}

// inspectWarnings returns the problems of w's containers, and of the other containers of its project that are not
// functions, and so have no status of their own. The caller holds d.mu.
func (d *Driver) inspectWarnings(w *workload) (warnings []string) {
	for id, problem := range d.inspectProblems {
		owner, service := d.workloadByContainer[id], d.services[id]
		isNeighbor := owner == nil && service != nil && service.Project == w.project
		if (owner == w || isNeighbor) && !slices.Contains(w.problems(), problem) {
			warnings = append(warnings, problem)
		}
	}
	slices.Sort(warnings)
	return warnings
}
