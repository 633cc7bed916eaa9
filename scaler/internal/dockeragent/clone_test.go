package dockeragent

import (
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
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

func TestCloneOverlapsOnlyWithACompatibleRelease(t *testing.T) {
	t.Parallel()
	withLabel := func(key, value string) func(*container.InspectResponse) {
		return func(c *container.InspectResponse) { c.Config.Labels[key] = value }
	}
	for name, c := range map[string]struct {
		edit func(*container.InspectResponse)
		want bool
	}{
		"a new variable":     {func(c *container.InspectResponse) { c.Config.Env = []string{"V=2"} }, true},
		"an access rule":     {withLabel(function.AnnotationDefaultVisibility, "Private"), true},
		"another port":       {withLabel(function.AnnotationPort, "9000"), false},
		"a health label":     {withLabel(function.AnnotationHealth, `{"path": "/up"}`), false},
		"an exclusive group": {withLabel(function.AnnotationExclusiveGroup, "gpu"), false},
		"a migration":        {withLabel(compose.LabelDependsOn, "migrate"+awaitsCompletion), false},
		"a GPU": {func(c *container.InspectResponse) {
			c.HostConfig.DeviceRequests = []container.DeviceRequest{{Count: 1}}
		}, false},
		"a shared volume": {func(c *container.InspectResponse) {
			c.Config.Labels[function.AnnotationCloneSharedVolumes] = "true"
			c.Mounts = []container.MountPoint{{Type: mount.TypeBind, Source: "/srv/wiki", RW: true}}
		}, false},
	} {
		app, clone := containerOnNetwork("wiki", "app", "proxy"), containerOnNetwork("wiki", "app", "proxy")
		app.Created = engineTime()
		c.edit(app)
		clone.ID = "clone"
		clone.Config.Labels[label.CloneOf] = "app"
		d := newInertDriver(t)
		observe(d, app, clone)
		d.mu.Lock()
		d.reconcile(d.inventory.workloadByName["app"])
		d.mu.Unlock()
		if got := d.publishedState.Workload("app").Replicas[1]; got.IsOldClone != c.want {
			t.Errorf("clone beside a release with %s = %+v, want IsOldClone to be %t", name, got, c.want)
		}
	}
}
