package dockeragent

import (
	"context"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
)

// inspect returns the current state of a container, or nil if it does not exist. It first reconnects a stopped function
// whose networks were recreated. The caller holds the container's refreshLock.
func (d *Driver) inspect(ctx context.Context, id string) (*containerInfo, error) {
	inspected, err := d.engine.InspectContainer(ctx, id)
	if inspected == nil {
		return nil, err
	}
	owner, err := d.engine.InspectNetworkOwner(ctx, inspected)
	if err != nil {
		return nil, err
	}
	networks := d.own.identity().networks
	info := newContainerInfo(inspected, owner, networks)
	if d.isManagedFunction(info) {
		if d.engine.IsPodman() && info.state.Status == plan.Exited {
			info.state.WasStopRequested = d.engine.IsStoppedByRequest(ctx, id)
		}
		info.missingProjectDir = d.findMissingProjectDir(ctx, info)
		info.problems = append(info.problems, d.reconnect(ctx, info)...)
		return info, d.keepApartFromNamesake(ctx, info)
	}
	return info, nil
}

// keepApartFromNamesake gives a container its capitals back, and so an invalid name, if it would otherwise become a
// replica of another service in its project.
func (d *Driver) keepApartFromNamesake(ctx context.Context, info *containerInfo) error {
	declared := label.DeclaredName(info.labels, info.state.Name)
	if declared == info.functionName {
		return nil
	}
	list, err := d.engine.ListByLabels(ctx, label.Function)
	for i := range list {
		labels := list[i].Labels
		other := label.DeclaredName(labels, strings.TrimPrefix(firstOrEmpty(list[i].Names), "/"))
		isNamesake := other != declared && strings.EqualFold(other, declared)
		if isNamesake && labels[compose.LabelProject] == info.project && labels[label.CloneOf] == "" {
			info.functionName = declared
		}
	}
	return err
}
