package dockeragent

import (
	"context"
	"maps"
	"os"
	"regexp"
	"slices"

	"github.com/moby/moby/api/types/container"
)

// containerID finds the id of the container this runs in, in the lines of /proc/self/mountinfo that tell where the engine keeps its
// /etc/hostname. The host name would do only where nobody has set one.
var containerID = regexp.MustCompile(`containers/([0-9a-f]{64})/`)

// self is the container that this program runs in. Nil: it runs in none, or in one of another engine.
func (e *engine) self(ctx context.Context) (*container.InspectResponse, error) {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // absent where there is no Linux: no container then
	found := containerID.FindSubmatch(mounts)
	if found == nil {
		return nil, nil
	}
	return e.inspect(ctx, string(found[1]))
}

// place finds out where this program runs: its compose project, and the networks that functions have to be on. Outside of a container
// every network is reached.
func (d *Driver) place(ctx context.Context) error {
	networks, project, id := d.o.Networks, "", ""
	self, err := d.engine.self(ctx)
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
		d.o.Log.Info("found its place", "project", project, "networks", networks)
	}
	d.networks, d.project, d.self = networks, project, id
	return nil
}
