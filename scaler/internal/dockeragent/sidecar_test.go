package dockeragent

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestSidecarKeepsFunctionAwakeIfStopWouldBreakIt(t *testing.T) {
	t.Parallel()
	const mode = "container:wiki-app" // Compose replaces service:app with the container's ID
	type project struct{ app, sidecar *container.InspectResponse }
	for name, c := range map[string]struct {
		edit     func(project)
		wantNeed bool
	}{
		"network_mode":     {func(project) {}, true},
		"pid":              {func(p project) { p.sidecar.HostConfig = &container.HostConfig{PidMode: mode} }, true},
		"ipc":              {func(p project) { p.sidecar.HostConfig = &container.HostConfig{IpcMode: mode} }, true},
		"another owner":    {func(p project) { p.sidecar.HostConfig.NetworkMode = "container:vpn" }, false},
		"stopped":          {func(p project) { p.sidecar.State.Status = container.StateExited }, false},
		"already cut off":  {func(p project) { p.app.State.StartedAt = time.Now().Format(time.RFC3339) }, false},
		"a function":       {func(p project) { p.sidecar.Config.Labels[label.Function] = "true" }, false},
		"compose run":      {func(p project) { p.sidecar.Config.Labels[compose.LabelOneOff] = "True" }, false},
		"app pauses":       {func(p project) { p.app.Config.Labels[function.AnnotationSleepMode] = "pause" }, false},
		"app never sleeps": {func(p project) { p.app.Config.Labels[function.AnnotationReplicasMin] = "1" }, false},
	} {
		p := project{containerOnNetwork("wiki", "app", "proxy"), containerOnNetwork("wiki", "sidecar", "proxy")}
		p.sidecar.HostConfig.NetworkMode = mode
		p.sidecar.State.StartedAt = time.Now().Add(-time.Minute).Format(time.RFC3339)
		delete(p.sidecar.Config.Labels, label.Function)
		c.edit(p)
		d := newInertDriver(t)
		observe(d, p.app)
		d.applyInspection(p.sidecar.ID, newContainerInfo(p.sidecar, nil, nil), false, nil)
		if got := d.publishedState.Workload("app").NeededByDeployment; (got != "") != c.wantNeed {
			t.Errorf("%s: need = %q, want a reason: %t", name, got, c.wantNeed)
		}
		if got := d.publishedState.Workload("app").BusyReason; got != "" {
			t.Errorf("%s: Busy = %q, want no work for an exclusive group to wait for", name, got)
		}
		d.applyInspection(p.sidecar.ID, nil, false, nil)
		if got := d.publishedState.Workload("app").NeededByDeployment; got != "" {
			t.Errorf("%s: need after the sidecar's removal = %q, want it empty", name, got)
		}
	}
}

// The warning advises making the service a function, which would then sleep while its owner needs it.
func TestSidecarGetsNoWarningAboutItsDependency(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mode      container.NetworkMode
		sleepMode string
		want      bool
	}{
		{"container:wiki-app", "stop", false},
		{"container:wiki-app", "pause", true}, // the sidecar does not keep it awake
		{"proxy", "stop", true},
	} {
		app, client := containerOnNetwork("wiki", "app", "proxy"), containerOnNetwork("wiki", "client", "proxy")
		app.Config.Labels[function.AnnotationSleepMode] = c.sleepMode
		client.HostConfig.NetworkMode = c.mode
		client.Config.Labels[compose.LabelDependsOn] = "app:service_started:true"
		delete(client.Config.Labels, label.Function)
		d := newInertDriver(t)
		observe(d, app)
		d.applyInspection(client.ID, newContainerInfo(client, nil, nil), false, nil)
		got := d.publishedState.Workload("app").DriverWarnings
		if slices.Contains(got, function.DependentServiceWarning("client")) != c.want {
			t.Errorf("Warnings with %s and %s = %q, want one about client: %t", c.mode, c.sleepMode, got, c.want)
		}
	}
}

func TestRunningServiceKeepsItsDependencyAwake(t *testing.T) {
	t.Parallel()
	type project struct{ db, worker *container.InspectResponse }
	withLabel := func(key, value string) func(project) { return func(p project) { p.db.Config.Labels[key] = value } }
	for name, c := range map[string]struct {
		edit     func(project)
		wantNeed bool
	}{
		"running":         {func(project) {}, true},
		"db would freeze": {withLabel(function.AnnotationSleepMode, "pause"), true},
		"stopped":         {func(p project) { p.worker.State.Status = container.StateExited }, false},
		"a function":      {func(p project) { p.worker.Config.Labels[label.Function] = "true" }, false},
		"SlimFaas":        {func(p project) { p.worker.Config.Image = "slimfaas/slimfaas:dev" }, false},
		"host name":       {withLabel(function.AnnotationHost, "db.example.com"), false},
		"edge port":       {withLabel(function.AnnotationListen, "5432/tcp"), false},
		"exclusive group": {withLabel(function.AnnotationExclusiveGroup, "gpu"), false},
	} {
		p := project{containerOnNetwork("wiki", "db", "proxy"), containerOnNetwork("wiki", "worker", "proxy")}
		p.worker.Config.Labels[compose.LabelDependsOn] = "db" + awaitsStart
		delete(p.worker.Config.Labels, label.Function)
		c.edit(p)
		d := newInertDriver(t)
		observe(d, p.db, p.worker)
		state := d.publishedState.Workload("db")
		if (state.NeededByClient != "") != c.wantNeed || state.NoScaleDownReason != "" {
			t.Errorf("%s: need = %q and NoScaleDownReason = %q, want only a need: %t",
				name, state.NeededByClient, state.NoScaleDownReason, c.wantNeed)
		}
		d.applyInspection(p.worker.ID, nil, false, nil)
		if got := d.publishedState.Workload("db").NeededByClient; got != "" {
			t.Errorf("%s: need after the worker's removal = %q, want it empty", name, got)
		}
	}
}
