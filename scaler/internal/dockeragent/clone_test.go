package dockeragent

import (
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/slimfaas/slimfaas/shared/function"
)

// On a busy machine, `compose up` has started a container before the agent first inspects it.
func TestContainerFirstSeenRunningIsClonedOnlyIfThatIsSafe(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit func(*container.InspectResponse)
		want int
	}{
		"read-only mount": {
			edit: func(c *container.InspectResponse) {
				c.Mounts = []container.MountPoint{{Type: mount.TypeBind, Source: "/srv/wiki"}}
			},
			want: 2,
		},
		"writable mount": {
			edit: func(c *container.InspectResponse) {
				c.Mounts = []container.MountPoint{{Type: mount.TypeBind, Source: "/srv/wiki", RW: true}}
			},
			want: 1,
		},
		"host network": {
			edit: func(c *container.InspectResponse) { c.HostConfig.NetworkMode = "host" },
			want: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			app := containerOnNetwork("wiki", "app", "proxy")
			app.Config.Labels[function.AnnotationReplicasAtStart] = "2"
			c.edit(app)
			d := newInertDriver(t)
			d.mu.Lock()
			defer d.mu.Unlock()
			d.hasSynced = true
			d.applyInspection(app.ID, newContainerInfo(app, nil, []string{"proxy"}), true, nil)
			if got := d.inventory.workloadByContainer[app.ID].planner.DesiredReplicas(); got != c.want {
				t.Errorf("desired replicas = %d, want %d", got, c.want)
			}
		})
	}
}
