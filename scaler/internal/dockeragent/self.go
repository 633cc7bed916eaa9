package dockeragent

import (
	"context"
	"maps"
	"os"
	"regexp"
	"slices"

	"github.com/moby/moby/api/types/container"
)

// containerIDPattern finds the agent's own container ID in /proc/self/mountinfo, in the path where the engine
// keeps /etc/hostname. The host name itself is not reliable, because users can override it.
var containerIDPattern = regexp.MustCompile(`containers/([0-9a-f]{64})/`)

// inspectSelf returns the agent's own container, or nil if the agent does not run in a container of this
// engine.
func (e *engine) inspectSelf(ctx context.Context) (*container.InspectResponse, error) {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // absent outside Linux, which means no container
	found := containerIDPattern.FindSubmatch(mounts)
	if found == nil {
		return nil, nil
	}
	return e.inspectContainer(ctx, string(found[1]))
}

// discoverSelf finds the agent's own container, its Compose project, and the networks that functions must be
// on. Outside a container, every network counts as reachable.
func (d *Driver) discoverSelf(ctx context.Context) error {
	networks, project, id := d.opts.Networks, "", ""
	self, err := d.engine.inspectSelf(ctx)
	if err != nil {
		return err
	}
	if self != nil {
		project, id = self.Config.Labels[composeProject], self.ID
		if len(networks) == 0 {
			networks = slices.Sorted(maps.Keys(self.NetworkSettings.Networks))
			networks = slices.DeleteFunc(networks, func(name string) bool { return name == "host" || name == "none" })
		}
	}
	if len(networks) == 0 {
		networks = nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.networks, networks) || d.project != project {
		d.opts.Log.Info("discovered own project and networks", "project", project, "networks", networks)
	}
	d.networks, d.project, d.selfID = networks, project, id
	return nil
}
