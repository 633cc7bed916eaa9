package dockeragent

import (
	"context"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
)

// describeUninspectable returns what the listing shows of a container whose inspection has failed with inspectErr. It
// returns nil if the container is gone, and an error if the engine does not respond.
func (in *inspector) describeUninspectable(ctx context.Context, id string, inspectErr error) (*containerInfo, error) {
	listed, err := in.engine.FindListed(ctx, id, label.Function, compose.LabelService)
	if listed == nil {
		return nil, err
	}
	settings := &container.NetworkSettings{Networks: map[string]*network.EndpointSettings{}}
	if listed.NetworkSettings != nil {
		maps.Copy(settings.Networks, listed.NetworkSettings.Networks)
	}
	networks := in.own.identity().networks
	info := newContainerInfo(&container.InspectResponse{
		ID:              id,
		Name:            "/" + engine.ListedName(listed),
		Config:          &container.Config{Image: listed.Image, Labels: listed.Labels},
		HostConfig:      &container.HostConfig{},
		NetworkSettings: settings,
		State:           &container.State{Status: listed.State, ExitCode: -1}, // it is not known to have completed
	}, nil, networks)
	info.isOnlyListed = true
	info.problems = []string{engine.InspectProblem(info.state.Name, inspectErr)}
	info.warnings = nil
	return info, nil
}

// recordInspectProblem notes whether a container could be inspected. info is nil if it is gone. A failure may be brief,
// so it returns false if info must not replace the result of an earlier inspection. The caller holds Driver.mu.
func (inv *inventory) recordInspectProblem(id string, info *containerInfo) (isUsable, hasChanged bool) {
	before := inv.inspectProblems[id]
	if info == nil || !info.isOnlyListed {
		delete(inv.inspectProblems, id)
		return true, before != ""
	}
	inv.inspectProblems[id] = info.problems[0]
	hasChanged = before != info.problems[0]
	if w := inv.workloadByContainer[id]; w != nil {
		return w.containers[id].isOnlyListed, hasChanged
	}
	return inv.services[id] == nil || inv.services[id].isOnlyListed, hasChanged
}

// inspectWarnings returns the problems of w's containers, and of the other containers of its project that are not
// functions, and so have no status of their own. The caller holds Driver.mu.
func (inv *inventory) inspectWarnings(w *workload) (warnings []string) {
	for id, problem := range inv.inspectProblems {
		owner, service := inv.workloadByContainer[id], inv.services[id]
		isNeighbor := owner == nil && service != nil && service.Project == w.project
		if (owner == w || isNeighbor) && !slices.Contains(w.problems(), problem) {
			warnings = append(warnings, problem)
		}
	}
	slices.Sort(warnings)
	return warnings
}
