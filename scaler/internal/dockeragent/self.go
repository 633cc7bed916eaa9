package dockeragent

import (
	"context"
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
)

// discoverSelf finds this process's own container, its Compose project, and the networks that functions must
// be on. Outside a container, every network counts as reachable.
func (d *Driver) discoverSelf(ctx context.Context) error {
	networks, project, id := d.opts.Networks, "", ""
	resolverID := readResolverID() // before the request, so that it is not that of a later engine
	ownContainer, err := d.engine.InspectSelf(ctx)
	if err != nil {
		return err
	}
	d.socket.recordConnected(resolverID, ownContainer != nil && restartsAfterFailure(ownContainer))
	if ownContainer != nil {
		project = ownContainer.Config.Labels[compose.LabelProject]
		id = ownContainer.ID
		if len(networks) == 0 {
			networks = slices.Sorted(maps.Keys(ownContainer.NetworkSettings.Networks))
			networks = slices.DeleteFunc(networks, func(name string) bool { return name == "host" || name == "none" })
		}
	}
	if len(networks) == 0 {
		networks = nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.networks, networks) || d.ownProject != project {
		d.opts.Log.Info("discovered own project and networks", "project", project, "networks", networks)
	}
	d.networks = networks
	d.ownProject = project
	d.ownContainerID = id
	return nil
}
