package dockeragent

import (
	"context"
	"encoding/hex"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// must returns a function that unwraps a call's result, and fails the test on an error.
func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// hasReadyReplicas matches a workload that wants n replicas and has exactly n, all ready.
func hasReadyReplicas(n int) func(orchestrator.Workload) bool {
	return func(w orchestrator.Workload) bool {
		readyCount := 0
		for _, r := range w.Replicas {
			if r.Phase == orchestrator.Ready {
				readyCount++
			}
		}
		return readyCount == n && w.DesiredReplicas == n && len(w.Replicas) == n
	}
}

func (env *engineEnv) inspect(id string) *container.InspectResponse {
	env.t.Helper()
	found, err := env.engine.InspectContainer(env.t.Context(), id)
	if err != nil || found == nil {
		env.t.Fatalf("InspectContainer(%s) = %v, %v, want the container", id, found, err)
	}
	return found
}

// waitRemoved waits until the engine has removed a container.
func (env *engineEnv) waitRemoved(id string) {
	env.t.Helper()
	ctx, cancel := context.WithTimeout(env.t.Context(), testkit.Deadline)
	defer cancel()
	removal := env.engine.API().ContainerWait(ctx, id,
		client.ContainerWaitOptions{Condition: container.WaitConditionRemoved})
	select {
	case <-removal.Result:
	case err := <-removal.Error:
		if !errdefs.IsNotFound(err) { // NotFound means that it was already removed
			env.t.Fatalf("container %s is not removed: %v", id, err)
		}
	}
}

// cloneIDs returns the sorted IDs of this test's clones: the containers that the agent copied from the user's
// containers (the originals) to serve as extra replicas.
func (env *engineEnv) cloneIDs() []string {
	env.t.Helper()
	list := must[client.ContainerListResult](env.t)(
		env.engine.API().ContainerList(env.t.Context(), client.ContainerListOptions{
			All:     true,
			Filters: client.Filters{}.Add("label", label.Namespace+"="+env.namespace, label.CloneOf),
		}))
	var ids []string
	for i := range list.Items {
		ids = append(ids, list.Items[i].ID)
	}
	slices.Sort(ids)
	return ids
}

func mustWake(t *testing.T, o orchestrator.Orchestrator, name string) {
	t.Helper()
	if _, err := o.Wake(t.Context(), name, "", 1); err != nil {
		t.Fatal(err)
	}
}

// mustWakeAsOperator wakes a function that its user has stopped, which no other wake may start.
func mustWakeAsOperator(t *testing.T, o orchestrator.Orchestrator, name string) {
	t.Helper()
	if _, err := o.Wake(t.Context(), name, "", 1); !errors.Is(err, orchestrator.ErrRefused) {
		t.Fatalf("Wake(%s) = %v, want %v", name, err, orchestrator.ErrRefused)
	}
	if err := o.(orchestrator.UserStopKeeper).EndUserStop(t.Context(), name, time.Now()); err != nil {
		t.Fatal(err)
	}
	mustWake(t, o, name)
}

// The user's own docker commands take effect, and are reported to scalers.
func TestUserDockerCommandsAreReported(t *testing.T) {
	env := newEngineEnv(t)
	id := env.createFunction("web", nil, nil)
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	docker := env.engine.API()

	must[client.ContainerStartResult](t)(docker.ContainerStart(t.Context(), id, client.ContainerStartOptions{}))
	recorder.WaitForWorkload(t, "web", "to be awake after `docker start`", hasReadyReplicas(1))
	must[client.ContainerStopResult](t)(docker.ContainerStop(t.Context(), id, client.ContainerStopOptions{}))
	recorder.WaitForWorkload(t, "web", "to be stopped by its user", func(w orchestrator.Workload) bool {
		return w.StoppedByUser && hasReadyReplicas(0)(w)
	})
	mustWakeAsOperator(t, scaler, "web")
	recorder.WaitForWorkload(t, "web", "to be awake after an operator's wake", func(w orchestrator.Workload) bool {
		return !w.StoppedByUser && hasReadyReplicas(1)(w)
	})
	firstInstance := recorder.Get(t, "web").Replicas[0].Instance
	must[client.ContainerRestartResult](t)(docker.ContainerRestart(t.Context(), id, client.ContainerRestartOptions{}))
	recorder.WaitForWorkload(t, "web", "a new instance after `docker restart`", func(w orchestrator.Workload) bool {
		return hasReadyReplicas(1)(w) && w.Replicas[0].Instance != firstInstance
	})
	must[client.ContainerPauseResult](t)(docker.ContainerPause(t.Context(), id, client.ContainerPauseOptions{}))
	recorder.WaitForWorkload(t, "web", "to be paused by its user", func(w orchestrator.Workload) bool {
		return w.StoppedByUser && hasReadyReplicas(0)(w)
	})
	must[client.ContainerUnpauseResult](t)(docker.ContainerUnpause(t.Context(), id, client.ContainerUnpauseOptions{}))
	recorder.WaitForWorkload(t, "web", "to be awake after `docker unpause`", hasReadyReplicas(1))
	must[client.ContainerRemoveResult](t)(docker.ContainerRemove(t.Context(), id,
		client.ContainerRemoveOptions{Force: true}))
	recorder.WaitUntilDeleted(t, "web")
}

// A function that the user starts gets ReplicasAtStart replicas, as after a wake. Further containers that the
// user starts replace clones.
func TestUserStartScalesToReplicasAtStart(t *testing.T) {
	env := newEngineEnv(t)
	twoReplicaLabels := map[string]string{"SlimFaas/ReplicasAtStart": "2"}
	dockerStart := func(id string) {
		must[client.ContainerStartResult](t)(
			env.engine.API().ContainerStart(t.Context(), id, client.ContainerStartOptions{}))
	}
	preexistingID := env.createFunction("early", twoReplicaLabels, nil)
	dockerStart(preexistingID) // `compose up` starts functions and the agent concurrently
	stopAgent := env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	recorder.WaitForWorkload(t, "early", "a clone in addition to the container that was running before the agent",
		hasReadyReplicas(2))
	oldReplicas := recorder.Get(t, "early").Replicas
	stopAgent()
	for _, clone := range env.cloneIDs() { // as after `docker compose kill`, `docker-driver sweep` and `up`
		must[client.ContainerRemoveResult](t)(
			env.engine.API().ContainerRemove(t.Context(), clone, client.ContainerRemoveOptions{Force: true}))
	}
	must[client.ContainerRestartResult](t)(
		env.engine.API().ContainerRestart(t.Context(), preexistingID, client.ContainerRestartOptions{}))
	env.startAgent()
	recorder.WaitForWorkload(t, "early", "a clone in addition to the container that restarted while the agent was down",
		func(w orchestrator.Workload) bool {
			return hasReadyReplicas(2)(w) && !slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool {
				return slices.ContainsFunc(oldReplicas, func(old orchestrator.Replica) bool {
					return old.Instance == r.Instance
				})
			})
		})
	if _, err := scaler.Scale(t.Context(),
		orchestrator.ScaleRequest{Function: "early", Epoch: 1, IfRevision: recorder.Get(t, "early").Revision}); err != nil {
		t.Fatal(err)
	}
	recorder.WaitForWorkload(t, "early", "to sleep, so that its clone is removed before the next function starts",
		func(w orchestrator.Workload) bool {
			return w.DesiredReplicas == 0 && len(w.Replicas) == 0
		})
	dockerStart(env.createFunction("pair", twoReplicaLabels, nil))
	recorder.WaitForWorkload(t, "pair", "a clone in addition to the container that the user started", hasReadyReplicas(2))
	dockerStart(env.createFunction("further", map[string]string{
		"SlimFaas/ReplicasAtStart": "2", label.App: "pair", label.CloneNumber: "7",
	}, nil))
	recorder.WaitForWorkload(t, "pair", "two originals and no clone", func(w orchestrator.Workload) bool {
		return hasReadyReplicas(2)(w) && slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool {
			return strings.HasPrefix(r.Name, "further-")
		})
	})
	for _, clone := range env.cloneIDs() { // the agent stops reporting a clone before Docker has removed it
		env.waitRemoved(clone)
	}
	if remainingClones := env.cloneIDs(); len(remainingClones) > 0 {
		t.Errorf("clones are left beside the user's two: %s", remainingClones)
	}
}

// A container that exits with code 0 has finished. One that crashes is restarted.
func TestUnrequestedExitIsCompletionOrCrash(t *testing.T) {
	env := newEngineEnv(t)
	taskID := env.createFunction("task", nil, nil)
	crashingID := env.createFunction("crash", nil, func(c *container.Config, _ *container.HostConfig) {
		c.Env = []string{"PORT=none"}
	})
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	mustWake(t, scaler, "task")
	recorder.WaitForWorkload(t, "task", "to run", hasReadyReplicas(1))
	// Signal the process directly, so that the engine sees it exit by itself. The demo function then exits
	// with code 0.
	if err := syscall.Kill(env.inspect(taskID).State.Pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	recorder.WaitForWorkload(t, "task", "to have finished", func(w orchestrator.Workload) bool {
		return w.RanToCompletion && hasReadyReplicas(0)(w)
	})
	mustWake(t, scaler, "task")
	recorder.WaitForWorkload(t, "task", "to run again, because it has a port", hasReadyReplicas(1))

	must[client.ContainerStartResult](t)(
		env.engine.API().ContainerStart(t.Context(), crashingID, client.ContainerStartOptions{}))
	w := recorder.WaitForWorkload(t, "crash", "to be reported as crashing", func(w orchestrator.Workload) bool {
		return w.DesiredReplicas == 1 && len(w.Replicas) == 1 &&
			strings.Contains(w.Replicas[0].Detail, "exited with code 1") &&
			strings.Contains(w.Replicas[0].Detail, "crash 2")
	})
	if w.Replicas[0].Phase != orchestrator.Pending {
		t.Errorf("crashing replica = %+v, want phase %v", w.Replicas[0], orchestrator.Pending)
	}
}

// A clone has its original's settings, except those that two containers cannot share.
func TestCloneCopiesSettings(t *testing.T) {
	env := newEngineEnv(t)
	networkName := "net-" + env.namespace
	must[client.NetworkCreateResult](t)(env.engine.API().NetworkCreate(t.Context(), networkName,
		client.NetworkCreateOptions{}))
	t.Cleanup(func() { _, _ = env.engine.API().NetworkRemove(t.Context(), networkName, client.NetworkRemoveOptions{}) })
	// Mount an anonymous volume by name, as Compose does when it recreates a container.
	inheritedVolume := strings.Repeat(hex.EncodeToString([]byte(env.namespace)), 4)
	if _, err := env.engine.API().VolumeCreate(t.Context(),
		client.VolumeCreateOptions{Name: inheritedVolume}); err != nil {
		t.Fatal(err)
	}
	stopTimeoutSeconds := 3
	port := network.MustParsePort("8080/tcp")
	id := env.createFunction("web", map[string]string{"mine": "1"}, func(c *container.Config, h *container.HostConfig) {
		c.Env = []string{"A=b"}
		c.User = "65532"
		c.Hostname = "fixed"
		c.StopTimeout = &stopTimeoutSeconds
		c.Healthcheck = &container.HealthConfig{
			Test:     []string{"CMD", "/demo-function", "health", "http://localhost:8080/health"},
			Interval: time.Hour,
		}
		h.NetworkMode = container.NetworkMode(networkName)
		h.Memory = 64 << 20
		h.CapDrop = []string{"ALL"}
		h.ReadonlyRootfs = true
		h.Mounts = []mount.Mount{
			{Type: mount.TypeVolume, Target: "/own"}, {Type: mount.TypeVolume, Source: inheritedVolume, Target: "/kept"},
			{Type: mount.TypeBind, Source: "/etc", Target: "/host", ReadOnly: true},
		}
		h.PortBindings = network.PortMap{port: {{HostIP: netip.MustParseAddr("127.0.0.1"), HostPort: "0"}}}
	})
	t.Cleanup(func() {
		_ = env.engine.RemoveContainer(context.Background(), id)
		if _, err := env.engine.API().VolumeRemove(context.Background(), inheritedVolume,
			client.VolumeRemoveOptions{}); err != nil {
			t.Error(err)
		}
	})
	cloneSettingsHash := func() string {
		return newContainerInfo(env.inspect(id), nil, nil).cloneSpec("", 0).Options.Config.Labels[label.SettingsHash]
	}
	hashBeforeStart := cloneSettingsHash()
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	if _, err := scaler.Scale(t.Context(), orchestrator.ScaleRequest{
		Function:   "web",
		Replicas:   2,
		Epoch:      1,
		IfRevision: recorder.Get(t, "web").Revision,
	}); err != nil {
		t.Fatal(err)
	}
	recorder.WaitForWorkload(t, "web", "two ready replicas, long before the first health check", hasReadyReplicas(2))
	clones := env.cloneIDs()
	if len(clones) != 1 {
		t.Fatalf("clones = %q, want one", clones)
	}
	if hashAfterStart := cloneSettingsHash(); hashAfterStart != hashBeforeStart {
		t.Errorf("the first start of the container alone changed the settings of its clones: %s, then %s",
			hashBeforeStart, hashAfterStart)
	}
	original, clone := env.inspect(id), env.inspect(clones[0])
	if clone.Image != original.Image {
		t.Errorf("image of the clone = %q, want %q", clone.Image, original.Image)
	}
	if clone.Config.User != "65532" {
		t.Errorf("user of the clone = %q, want 65532", clone.Config.User)
	}
	if !slices.Contains(clone.Config.Env, "A=b") {
		t.Errorf("environment of the clone = %q, want A=b in it", clone.Config.Env)
	}
	if clone.Config.Labels["mine"] != "1" {
		t.Errorf("labels of the clone = %q, want mine=1 among them", clone.Config.Labels)
	}
	if clone.Config.Healthcheck == nil {
		t.Error("the clone has no health check, want the original's")
	}
	if got := *clone.Config.StopTimeout; got != stopTimeoutSeconds {
		t.Errorf("stop timeout of the clone = %d, want %d", got, stopTimeoutSeconds)
	}
	if clone.HostConfig.Memory != 64<<20 {
		t.Errorf("memory limit of the clone = %d, want %d", clone.HostConfig.Memory, 64<<20)
	}
	if got, want := clone.HostConfig.CapDrop, original.HostConfig.CapDrop; !slices.Equal(got, want) {
		t.Errorf("CapDrop of the clone = %q, want %q", got, want)
	}
	if !clone.HostConfig.ReadonlyRootfs {
		t.Error("ReadonlyRootfs of the clone = false, want true")
	}
	if clone.NetworkSettings.Networks[networkName] == nil || len(clone.HostConfig.PortBindings[port]) != 0 ||
		clone.Config.Hostname == "fixed" {
		t.Errorf("network: %+v, ports %v, host name %s", clone.NetworkSettings.Networks, clone.HostConfig.PortBindings,
			clone.Config.Hostname)
	}
	volumeNames := func(c *container.InspectResponse) (names []string) {
		for _, m := range c.Mounts {
			if m.Type == mount.TypeVolume {
				names = append(names, m.Name)
			}
		}
		return names
	}
	cloneVolumes := volumeNames(clone)
	sharesVolume := slices.ContainsFunc(volumeNames(original), func(name string) bool {
		return slices.Contains(cloneVolumes, name)
	})
	if len(clone.Mounts) != 3 || len(cloneVolumes) != 2 || sharesVolume {
		t.Errorf("mounts: %+v, of the original %+v", clone.Mounts, original.Mounts)
	}
}

// If the agent exits while scalers are connected, it leaves its clones for the next agent to adopt. If no
// scaler is connected, it removes them.
func TestClonesOutliveAgentOnlyWhileScalersRun(t *testing.T) {
	env := newEngineEnv(t)
	env.createFunction("web", nil, nil)
	stopAgent := env.startAgent()
	scaler, _ := env.connectScaler()
	t.Run("while a scaler watches", func(t *testing.T) {
		recorder := orchestratortest.StartRecorder(t, scaler)
		if _, err := scaler.Scale(t.Context(), orchestrator.ScaleRequest{
			Function:   "web",
			Replicas:   2,
			Epoch:      1,
			IfRevision: recorder.Get(t, "web").Revision,
		}); err != nil {
			t.Fatal(err)
		}
		recorder.WaitForWorkload(t, "web", "two ready replicas", hasReadyReplicas(2))
		clonesBefore := env.cloneIDs()
		stopAgent()
		snapshotCount := recorder.SnapshotCount()
		stopAgent = env.startAgent()
		recorder.WaitForSnapshotAfter(t, snapshotCount)
		recorder.WaitForWorkload(t, "web", "two ready replicas", hasReadyReplicas(2))
		if clonesAfter := env.cloneIDs(); len(clonesBefore) != 1 || !slices.Equal(clonesBefore, clonesAfter) {
			t.Errorf("clones before %q, after %q", clonesBefore, clonesAfter)
		}
	})
	testkit.Eventually(t, 10*time.Second, "the scaler's watch has ended", func() bool {
		return env.driver.publishedState.Watchers() == 0
	})
	stopAgent()
	if remainingClones := env.cloneIDs(); len(remainingClones) != 0 {
		t.Errorf("clones after the agent stopped = %q, want none", remainingClones)
	}
}

// A misconfigured container is reported with the line that fixes it, and does not affect other functions.
func TestMisconfigurationIsReportedWithFix(t *testing.T) {
	env := newEngineEnv(t)
	env.createFunction("offline", nil, func(_ *container.Config, h *container.HostConfig) { h.NetworkMode = "none" })
	env.createFunction("host", nil, func(_ *container.Config, h *container.HostConfig) { h.NetworkMode = "host" })
	env.createFunction("fleeting", nil, func(_ *container.Config, h *container.HostConfig) { h.AutoRemove = true })
	env.createFunction("many", nil, func(c *container.Config, _ *container.HostConfig) {
		c.ExposedPorts = network.PortSet{network.MustParsePort("80/tcp"): {}}
	})
	env.createFunction("shared", nil, func(_ *container.Config, h *container.HostConfig) {
		h.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: t.TempDir(), Target: "/data"}}
	})
	env.createFunction("twice", map[string]string{compose.LabelProject: "one"}, nil)
	env.createFunction("twin", map[string]string{label.App: "twice", compose.LabelProject: "two"}, nil)
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)

	for name, fix := range map[string]string{"offline": "networks: [", "host": "remove network_mode:"} {
		w := recorder.Get(t, name)
		if w.UnreachableReason == "" {
			t.Errorf("UnreachableReason of %s is empty, want a reason", name)
		}
		if len(w.DriverWarnings) != 1 || !strings.Contains(w.DriverWarnings[0], fix) {
			t.Errorf("DriverWarnings of %s = %q, want one that contains %q", name, w.DriverWarnings, fix)
		}
	}
	if problems := recorder.Get(t, "fleeting").SetupErrors; len(problems) != 1 || !strings.Contains(problems[0], "--rm") {
		t.Errorf("SetupErrors of fleeting = %q, want one that names --rm", problems)
	}
	if _, err := scaler.Wake(t.Context(), "fleeting", "", 1); !errors.Is(err, orchestrator.ErrRefused) {
		t.Errorf("waking a misconfigured function: %v, want ErrRefused", err)
	}
	if warnings := recorder.Get(t, "many").DriverWarnings; len(warnings) != 1 ||
		!strings.Contains(warnings[0], `SlimFaas/Port: "80"`) {
		t.Errorf("DriverWarnings of many = %q, want one that advises SlimFaas/Port 80", warnings)
	}
	if w := recorder.Get(t, "twice"); w.Project != "one" || len(w.DriverWarnings) > 0 { // a shared name is no mistake
		t.Errorf("twice has project %q and warnings %q, want project one and no warnings", w.Project, w.DriverWarnings)
	}
	if _, err := scaler.Scale(t.Context(), orchestrator.ScaleRequest{
		Function:   "shared",
		Replicas:   2,
		Epoch:      1,
		IfRevision: recorder.Get(t, "shared").Revision,
	}); err != nil {
		t.Fatal(err)
	}
	w := recorder.WaitForWorkload(t, "shared", "one ready replica", func(w orchestrator.Workload) bool {
		return slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool { return r.Phase == orchestrator.Ready })
	})
	if w.DesiredReplicas != 1 || !slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool {
		return r.Unschedulable && strings.Contains(r.Detail, `SlimFaas/CloneSharedVolumes: "true"`)
	}) {
		t.Errorf("shared = %+v, want 1 desired replica, and an unschedulable one that advises CloneSharedVolumes", w)
	}
}

// The reason why a container is not ready is published, whether it comes from the engine or from a probe.
func TestUnreadyReplicaReportsReason(t *testing.T) {
	env := newEngineEnv(t)
	withHealthCheck := func(argv ...string) func(*container.Config, *container.HostConfig) {
		return func(c *container.Config, _ *container.HostConfig) {
			c.Healthcheck = &container.HealthConfig{Test: append([]string{"CMD"}, argv...), Interval: time.Second, Retries: 1}
		}
	}
	env.createFunction("elsewhere", map[string]string{"SlimFaas/Port": "8099"}, nil)
	env.createFunction("lost", nil, withHealthCheck("wget", "http://127.0.0.1:8080/no-such-path"))
	env.createFunction("unhealthy", nil, withHealthCheck("/no-such-program"))
	env.createFunction("crashes", nil, func(c *container.Config, _ *container.HostConfig) {
		c.Env = []string{"PORT=none"}
	})
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	for name, wantDetail := range map[string]string{
		"elsewhere": `SlimFaas/Port: "8080"`, "lost": "returned 404", "unhealthy": "no such file",
		"crashes": "docker logs crashes-",
	} {
		mustWake(t, scaler, name)
		startedAt := time.Now()
		recorder.WaitForWorkload(t, name, "a detail with "+wantDetail, func(w orchestrator.Workload) bool {
			return slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool {
				return strings.Contains(r.Detail, wantDetail)
			})
		})
		t.Logf("%s: reported after %v", name, time.Since(startedAt))
	}
}

// Compose's depends_on becomes SlimFaas/DependsOn without an extra label. Services that are not functions are
// omitted.
func TestDependsOnIsDerivedFromCompose(t *testing.T) {
	env := newEngineEnv(t)
	withComposeService := func(name string, labels map[string]string) map[string]string {
		labels[compose.LabelProject] = env.namespace
		labels[compose.LabelService] = name
		return labels
	}
	env.createFunction("shop",
		withComposeService("shop", map[string]string{
			compose.LabelDependsOn: "db:service_healthy:false,proxy:service_started:true",
		}), nil)
	env.createFunction("own",
		withComposeService("own", map[string]string{
			compose.LabelDependsOn: "db:service_healthy:false", "SlimFaas/DependsOn": "shop",
		}), nil)
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	dependsOn := func(names string) func(orchestrator.Workload) bool {
		return func(w orchestrator.Workload) bool { return w.Annotations["SlimFaas/DependsOn"] == names }
	}
	recorder.WaitForWorkload(t, "shop", "to have no dependency while the database does not exist", dependsOn(""))
	id := env.createFunction("database", withComposeService("db", map[string]string{}), nil)
	recorder.WaitForWorkload(t, "shop", "to depend on the database", dependsOn("database"))
	recorder.WaitForWorkload(t, "own", "to add depends_on to its label", dependsOn("shop,database"))
	must[client.ContainerRemoveResult](t)(
		env.engine.API().ContainerRemove(t.Context(), id, client.ContainerRemoveOptions{}))
	recorder.WaitForWorkload(t, "shop", "to depend on nothing again", dependsOn(""))
}

// The API can act only on functions, whatever name it is given.
func TestAPICannotReachOtherContainers(t *testing.T) {
	env := newEngineEnv(t)
	id := env.createFunction("private", map[string]string{label.Function: "false"}, nil)
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	for _, name := range []string{
		"private", "private-" + env.namespace, id, id[:12], "/private-" + env.namespace, "../containers/" + id,
	} {
		if _, err := scaler.Wake(t.Context(), name, "", 1); !errors.Is(err, orchestrator.ErrNotFound) {
			t.Errorf("Wake(%q) error = %v, want %v", name, err, orchestrator.ErrNotFound)
		}
		if _, err := scaler.Scale(t.Context(),
			orchestrator.ScaleRequest{Function: name, Replicas: 1, Epoch: 1}); !errors.Is(err,
			orchestrator.ErrNotFound) {
			t.Errorf("Scale(%q) error = %v, want %v", name, err, orchestrator.ErrNotFound)
		}
	}
	if status := env.inspect(id).State.Status; status != container.StateCreated {
		t.Errorf("container status = %s, want created", status)
	}
	_ = recorder
}
