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

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
)

// must fails the test where the engine refuses.
func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func ready(n int) func(orchestrator.Workload) bool {
	return func(w orchestrator.Workload) bool {
		have := 0
		for _, r := range w.Replicas {
			if r.Phase == orchestrator.Ready {
				have++
			}
		}
		return have == n && w.Wanted == n && len(w.Replicas) == n
	}
}

func (g *ground) inspect(id string) *container.InspectResponse {
	g.t.Helper()
	found, err := g.engine.inspectContainer(g.t.Context(), id)
	if err != nil || found == nil {
		g.t.Fatalf("container %s: %v", id, err)
	}
	return found
}

// untilRemoved waits until the engine has removed a container.
func (g *ground) untilRemoved(id string) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), 20*time.Second)
	defer cancel()
	wait := g.engine.api().ContainerWait(ctx, id,
		client.ContainerWaitOptions{Condition: container.WaitConditionRemoved})
	select {
	case <-wait.Result:
	case err := <-wait.Error:
		if !errdefs.IsNotFound(err) { // it went before it was asked for
			g.t.Fatalf("container %s is not removed: %v", id, err)
		}
	}
}

// clones lists the ids of all clones of this test.
func (g *ground) clones() []string {
	g.t.Helper()
	list := must[client.ContainerListResult](g.t)(
		g.engine.api().ContainerList(g.t.Context(), client.ContainerListOptions{
			All: true, Filters: client.Filters{}.Add("label", labelNamespace+"="+g.space, labelCloneOf),
		}))
	var ids []string
	for i := range list.Items {
		ids = append(ids, list.Items[i].ID)
	}
	slices.Sort(ids)
	return ids
}

func wake(t *testing.T, o orchestrator.Orchestrator, name string) {
	t.Helper()
	if _, err := o.Wake(t.Context(), name, "", 1); err != nil {
		t.Fatal(err)
	}
}

// What the user does with docker counts, and is told to scalers.
func TestTheUsersOwnActions(t *testing.T) {
	g := newGround(t)
	id := g.create("web", nil, nil)
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	docker := g.engine.api()

	must[client.ContainerStartResult](t)(docker.ContainerStart(t.Context(), id, client.ContainerStartOptions{}))
	seen.Wait(t, "web", "to be awake after `docker start`", ready(1))
	must[client.ContainerStopResult](t)(docker.ContainerStop(t.Context(), id, client.ContainerStopOptions{}))
	seen.Wait(t, "web", "to be stopped by its user", func(w orchestrator.Workload) bool { return w.StoppedByUser && ready(0)(w) })
	wake(t, scaler, "web")
	seen.Wait(t, "web", "to be awake after a call", func(w orchestrator.Workload) bool { return !w.StoppedByUser && ready(1)(w) })
	first := seen.Get(t, "web").Replicas[0].Instance
	must[client.ContainerRestartResult](t)(docker.ContainerRestart(t.Context(), id, client.ContainerRestartOptions{}))
	seen.Wait(t, "web", "another life after `docker restart`", func(w orchestrator.Workload) bool { return ready(1)(w) && w.Replicas[0].Instance != first })
	must[client.ContainerPauseResult](t)(docker.ContainerPause(t.Context(), id, client.ContainerPauseOptions{}))
	seen.Wait(t, "web", "to be paused by its user", func(w orchestrator.Workload) bool { return w.StoppedByUser && ready(0)(w) })
	must[client.ContainerUnpauseResult](t)(docker.ContainerUnpause(t.Context(), id, client.ContainerUnpauseOptions{}))
	seen.Wait(t, "web", "to be awake after `docker unpause`", ready(1))
	must[client.ContainerRemoveResult](t)(docker.ContainerRemove(t.Context(), id, client.ContainerRemoveOptions{Force: true}))
	seen.WaitGone(t, "web")
}

// A function that its user starts has as many replicas as one that a call wakes, and not more because its user starts some himself.
func TestTheUserStartsAFunctionOfSeveralReplicas(t *testing.T) {
	g := newGround(t)
	pair := map[string]string{"SlimFaas/ReplicasAtStart": "2"}
	start := func(id string) {
		must[client.ContainerStartResult](t)(
			g.engine.api().ContainerStart(t.Context(), id, client.ContainerStartOptions{}))
	}
	early := g.create("early", pair, nil)
	start(early) // `up` starts functions and docker-driver side by side
	stop := g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	seen.Wait(t, "early", "a replica beside the one that ran before the driver did", ready(2))
	before := seen.Get(t, "early").Replicas
	stop()
	for _, clone := range g.clones() { // as after `docker compose kill`, `docker-driver sweep` and `up`
		must[client.ContainerRemoveResult](t)(
			g.engine.api().ContainerRemove(t.Context(), clone, client.ContainerRemoveOptions{Force: true}))
	}
	must[client.ContainerRestartResult](t)(
		g.engine.api().ContainerRestart(t.Context(), early, client.ContainerRestartOptions{}))
	g.drive()
	seen.Wait(t, "early", "a replica beside the one that began another life while there was no driver", func(w orchestrator.Workload) bool {
		return ready(2)(w) && !slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool {
			return slices.ContainsFunc(before, func(old orchestrator.Replica) bool { return old.Instance == r.Instance })
		})
	})
	if _, err := scaler.Scale(t.Context(), orchestrator.Request{Function: "early", Epoch: 1, IfRevision: seen.Get(t, "early").Revision}); err != nil {
		t.Fatal(err)
	}
	seen.Wait(t, "early", "to sleep, so that the clones left are those of pair", func(w orchestrator.Workload) bool { return w.Wanted == 0 && len(w.Replicas) == 0 })
	start(g.create("pair", pair, nil))
	seen.Wait(t, "pair", "a replica beside the one that was started", ready(2))
	start(g.create("further", map[string]string{"SlimFaas/ReplicasAtStart": "2", labelApp: "pair", labelNumber: "7"}, nil))
	seen.Wait(t, "pair", "the user's two", func(w orchestrator.Workload) bool {
		return ready(2)(w) && slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool { return strings.HasPrefix(r.Name, "further-") })
	})
	for _, clone := range g.clones() { // its end is told when it begins; the engine needs a moment to remove it
		g.untilRemoved(clone)
	}
	if left := g.clones(); len(left) > 0 {
		t.Errorf("clones are left beside the user's two: %s", left)
	}
}

// A task that ends without an error has finished; a process that is killed from the host is started again.
func TestEndsThatNobodyAskedFor(t *testing.T) {
	g := newGround(t)
	task := g.create("task", nil, nil)
	crash := g.create("crash", nil, func(c *container.Config, _ *container.HostConfig) { c.Env = []string{"PORT=none"} })
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	wake(t, scaler, "task")
	seen.Wait(t, "task", "to run", ready(1))
	// Past the engine, and the demo function ends without an error: nobody but itself ended it.
	if err := syscall.Kill(g.inspect(task).State.Pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	seen.Wait(t, "task", "to have finished", func(w orchestrator.Workload) bool { return w.Finished && ready(0)(w) })
	if _, err := scaler.Wake(t.Context(), "task", "", 1); !errors.Is(err, orchestrator.ErrRefused) || !strings.Contains(err.Error(), "restart: unless-stopped") {
		t.Errorf("a call starts what has finished: %v", err)
	}

	must[client.ContainerStartResult](t)(
		g.engine.api().ContainerStart(t.Context(), crash, client.ContainerStartOptions{}))
	w := seen.Wait(t, "crash", "to be told as crashing", func(w orchestrator.Workload) bool {
		return w.Wanted == 1 && len(w.Replicas) == 1 && strings.Contains(w.Replicas[0].Detail, "exit code 1") && strings.Contains(w.Replicas[0].Detail, "crash 2")
	})
	if w.Replicas[0].Phase != orchestrator.Pending {
		t.Errorf("%+v", w.Replicas[0])
	}
}

// A clone is as the container it was made from, without what two cannot share.
func TestClonesAreFaithful(t *testing.T) {
	g := newGround(t)
	name := "net-" + g.space
	must[client.NetworkCreateResult](t)(g.engine.api().NetworkCreate(t.Context(), name, client.NetworkCreateOptions{}))
	t.Cleanup(func() { _, _ = g.engine.api().NetworkRemove(t.Context(), name, client.NetworkRemoveOptions{}) })
	// So compose gives the anonymous volume of the container that it replaces to the new one.
	inherited := strings.Repeat(hex.EncodeToString([]byte(g.space)), 4)
	if _, err := g.engine.api().VolumeCreate(t.Context(), client.VolumeCreateOptions{Name: inherited}); err != nil {
		t.Fatal(err)
	}
	grace := 3
	port := network.MustParsePort("8080/tcp")
	id := g.create("web", map[string]string{"mine": "1"}, func(c *container.Config, h *container.HostConfig) {
		c.Env, c.User, c.Hostname, c.StopTimeout = []string{"A=b"}, "65532", "fixed", &grace
		c.Healthcheck = &container.HealthConfig{Test: []string{"CMD", "/demo-function", "http://localhost:8080/health"}, Interval: time.Hour}
		h.NetworkMode = container.NetworkMode(name)
		h.Memory, h.CapDrop, h.ReadonlyRootfs = 64<<20, []string{"ALL"}, true
		h.Mounts = []mount.Mount{
			{Type: mount.TypeVolume, Target: "/own"}, {Type: mount.TypeVolume, Source: inherited, Target: "/kept"},
			{Type: mount.TypeBind, Source: "/etc", Target: "/host", ReadOnly: true},
		}
		h.PortBindings = network.PortMap{port: {{HostIP: netip.MustParseAddr("127.0.0.1"), HostPort: "0"}}}
	})
	t.Cleanup(func() {
		_ = g.engine.removeContainer(context.Background(), id)
		if _, err := g.engine.api().VolumeRemove(context.Background(), inherited,
			client.VolumeRemoveOptions{}); err != nil {
			t.Error(err)
		}
	})
	hash := func() string {
		return newContainerInfo(g.inspect(id), nil).cloneSpec("", 0).options.Config.Labels[labelHash]
	}
	created := hash()
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	if _, err := scaler.Scale(t.Context(), orchestrator.Request{Function: "web", Replicas: 2, Epoch: 1, IfRevision: seen.Get(t, "web").Revision}); err != nil {
		t.Fatal(err)
	}
	seen.Wait(t, "web", "two ready replicas, long before the first health check", ready(2))
	clones := g.clones()
	if len(clones) != 1 {
		t.Fatalf("clones: %q", clones)
	}
	if started := hash(); started != created {
		t.Errorf("the first start of the container alone changed the settings of its clones: %s, then %s", created, started)
	}
	from, made := g.inspect(id), g.inspect(clones[0])
	if made.Image != from.Image || made.Config.User != "65532" || !slices.Contains(made.Config.Env, "A=b") || made.Config.Labels["mine"] != "1" ||
		made.Config.Healthcheck == nil || *made.Config.StopTimeout != grace {
		t.Errorf("settings: %+v", made.Config)
	}
	if made.HostConfig.Memory != 64<<20 || !slices.Equal(made.HostConfig.CapDrop, from.HostConfig.CapDrop) ||
		!made.HostConfig.ReadonlyRootfs {
		t.Errorf("limits: %+v", made.HostConfig)
	}
	if made.NetworkSettings.Networks[name] == nil || len(made.HostConfig.PortBindings[port]) != 0 ||
		made.Config.Hostname == "fixed" {
		t.Errorf("network: %+v, ports %v, host name %s", made.NetworkSettings.Networks, made.HostConfig.PortBindings, made.Config.Hostname)
	}
	volumes := func(c *container.InspectResponse) (names []string) {
		for _, m := range c.Mounts {
			if m.Type == mount.TypeVolume {
				names = append(names, m.Name)
			}
		}
		return names
	}
	own := volumes(made)
	shared := slices.ContainsFunc(volumes(from), func(name string) bool { return slices.Contains(own, name) })
	if len(made.Mounts) != 3 || len(own) != 2 || shared {
		t.Errorf("mounts: %+v, of the original %+v", made.Mounts, from.Mounts)
	}
}

// A successor takes clones over; the last to go removes them.
func TestClonesOutliveTheDriverOnlyWhileScalersRun(t *testing.T) {
	g := newGround(t)
	g.create("web", nil, nil)
	stop := g.drive()
	scaler, _ := g.scaler()
	t.Run("while a scaler watches", func(t *testing.T) {
		seen := orchestratortest.Watch(t, scaler)
		if _, err := scaler.Scale(t.Context(), orchestrator.Request{Function: "web", Replicas: 2, Epoch: 1, IfRevision: seen.Get(t, "web").Revision}); err != nil {
			t.Fatal(err)
		}
		seen.Wait(t, "web", "two ready replicas", ready(2))
		before := g.clones()
		stop()
		resets := seen.Resets()
		stop = g.drive()
		seen.WaitReset(t, resets)
		seen.Wait(t, "web", "two ready replicas", ready(2))
		if after := g.clones(); len(before) != 1 || !slices.Equal(before, after) {
			t.Errorf("clones before %q, after %q", before, after)
		}
	})
	deadline := time.Now().Add(10 * time.Second)
	for g.driver.ledger.Watchers() > 0 && time.Now().Before(deadline) {
		time.Sleep(10 * time.Millisecond)
	}
	stop()
	if left := g.clones(); len(left) != 0 {
		t.Errorf("left: %q", left)
	}
}

// What cannot work is said with the line to add, and hurts nobody else.
func TestMistakesAreSaidWithTheLineToAdd(t *testing.T) {
	g := newGround(t)
	g.create("offline", nil, func(_ *container.Config, h *container.HostConfig) { h.NetworkMode = "none" })
	g.create("host", nil, func(_ *container.Config, h *container.HostConfig) { h.NetworkMode = "host" })
	g.create("fleeting", nil, func(_ *container.Config, h *container.HostConfig) { h.AutoRemove = true })
	g.create("many", nil, func(c *container.Config, _ *container.HostConfig) {
		c.ExposedPorts = network.PortSet{network.MustParsePort("80/tcp"): {}}
	})
	g.create("shared", nil, func(_ *container.Config, h *container.HostConfig) {
		h.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: t.TempDir(), Target: "/data"}}
	})
	g.create("twice", map[string]string{composeProject: "one"}, nil)
	g.create("twin", map[string]string{labelApp: "twice", composeProject: "two"}, nil)
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)

	if p := seen.Get(t, "offline").Problems; len(p) != 1 || !strings.Contains(p[0], "networks: [") {
		t.Errorf("offline: %q", p)
	}
	if p := seen.Get(t, "host").Problems; len(p) != 1 || !strings.Contains(p[0], "remove network_mode:") {
		t.Errorf("host: %q", p)
	}
	if p := seen.Get(t, "fleeting").Problems; len(p) != 1 || !strings.Contains(p[0], "--rm") {
		t.Errorf("fleeting: %q", p)
	}
	if _, err := scaler.Wake(t.Context(), "offline", "", 1); !errors.Is(err, orchestrator.ErrRefused) {
		t.Errorf("waking what cannot be reached: %v", err)
	}
	if w := seen.Get(t, "many").Notes; len(w) != 1 || !strings.Contains(w[0], `SlimFaas/Port: "80"`) {
		t.Errorf("many: %q", w)
	}
	if w := seen.Get(t, "twice").Notes; len(w) != 1 || !strings.Contains(w[0], `app: "twice-2"`) || !strings.Contains(w[0], "twin-") {
		t.Errorf("twice: %q", w)
	}
	if _, err := scaler.Scale(t.Context(), orchestrator.Request{Function: "shared", Replicas: 2, Epoch: 1, IfRevision: seen.Get(t, "shared").Revision}); err != nil {
		t.Fatal(err)
	}
	w := seen.Wait(t, "shared", "one ready replica", func(w orchestrator.Workload) bool {
		return slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool { return r.Phase == orchestrator.Ready })
	})
	if w.Wanted != 1 || !slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool {
		return r.Unplaced && strings.Contains(r.Detail, `SlimFaas/CloneSharedVolumes: "true"`)
	}) {
		t.Errorf("shared: %+v", w)
	}
}

// Why a container is not ready is told within two seconds, with the line to add: what the engine knows, and what the container answers.
func TestWhatIsNotReadySaysWhy(t *testing.T) {
	g := newGround(t)
	check := func(words ...string) func(*container.Config, *container.HostConfig) {
		return func(c *container.Config, _ *container.HostConfig) {
			c.Healthcheck = &container.HealthConfig{Test: append([]string{"CMD"}, words...), Interval: time.Second, Retries: 1}
		}
	}
	g.create("elsewhere", map[string]string{"SlimFaas/Port": "8099"}, nil)
	g.create("lost", nil, check("wget", "http://127.0.0.1:8080/no-such-path"))
	g.create("unhealthy", nil, check("/no-such-program"))
	g.create("crashes", nil, func(c *container.Config, _ *container.HostConfig) { c.Env = []string{"PORT=none"} })
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	for name, says := range map[string]string{
		"elsewhere": `SlimFaas/Port: "8080"`, "lost": "answered 404", "unhealthy": "no such file", "crashes": "docker logs crashes-",
	} {
		wake(t, scaler, name)
		began := time.Now()
		seen.Wait(t, name, "a detail with "+says, func(w orchestrator.Workload) bool {
			return slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool { return strings.Contains(r.Detail, says) })
		})
		t.Logf("%s: told after %v", name, time.Since(began))
	}
}

// What compose starts in order wakes in order, without another label. Services that are no functions are left out.
func TestFunctionsDependOnWhatComposeSays(t *testing.T) {
	g := newGround(t)
	service := func(name string, labels map[string]string) map[string]string {
		labels[composeProject], labels[composeService] = g.space, name
		return labels
	}
	g.create("shop", service("shop", map[string]string{composeDepends: "db:service_healthy:false,proxy:service_started:true"}), nil)
	g.create("own", service("own", map[string]string{composeDepends: "db:service_healthy:false", "SlimFaas/DependsOn": "shop"}), nil)
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	on := func(names string) func(orchestrator.Workload) bool {
		return func(w orchestrator.Workload) bool { return w.Annotations["SlimFaas/DependsOn"] == names }
	}
	seen.Wait(t, "shop", "to depend on nothing that is there", on(""))
	id := g.create("database", service("db", map[string]string{}), nil)
	seen.Wait(t, "shop", "to depend on the database", on("database"))
	seen.Wait(t, "own", "to depend on what its user wrote", on("shop"))
	must[client.ContainerRemoveResult](t)(
		g.engine.api().ContainerRemove(t.Context(), id, client.ContainerRemoveOptions{}))
	seen.Wait(t, "shop", "to depend on nothing again", on(""))
}

// The API reaches functions only, whatever name it is given.
func TestNobodyReachesAnotherContainerThroughTheAPI(t *testing.T) {
	g := newGround(t)
	id := g.create("private", map[string]string{labelFunction: "false"}, nil)
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	for _, name := range []string{"private", "private-" + g.space, id, id[:12], "/private-" + g.space, "../containers/" + id} {
		if _, err := scaler.Wake(t.Context(), name, "", 1); !errors.Is(err, orchestrator.ErrNotFound) {
			t.Errorf("wake %q: %v", name, err)
		}
		if _, err := scaler.Scale(t.Context(), orchestrator.Request{Function: name, Replicas: 1, Epoch: 1}); !errors.Is(err, orchestrator.ErrNotFound) {
			t.Errorf("scale %q: %v", name, err)
		}
	}
	if status := g.inspect(id).State.Status; status != container.StateCreated {
		t.Errorf("it is %s", status)
	}
	_ = seen
}
