package dockeragent

import (
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// endsOnVariable makes a server of this test program, which ends with code 0 on the signal of that number.
const endsOnVariable = "TEST_ENDS_ON"

func TestMain(m *testing.M) {
	number, err := strconv.Atoi(os.Getenv(endsOnVariable))
	if err != nil {
		os.Exit(m.Run())
	}
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.Signal(number))
	go func() { _ = (&http.Server{Addr: ":8080", ReadHeaderTimeout: time.Second}).ListenAndServe() }()
	<-end
}

// asApache makes a container stop as Apache in php's images does: it is sent SIGWINCH, and ends with code 0.
func asApache(t *testing.T, policy container.RestartPolicyMode) func(*container.Config, *container.HostConfig) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return func(c *container.Config, h *container.HostConfig) {
		c.Entrypoint, c.StopSignal = []string{"/apache"}, "SIGWINCH"
		c.Env = []string{endsOnVariable + "=" + strconv.Itoa(int(syscall.SIGWINCH))}
		h.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: self, Target: "/apache", ReadOnly: true}}
		h.RestartPolicy.Name = policy
	}
}

// What its user stops stays stopped until a call, whatever the signal, the exit code and the moment.
func TestWhatItsUserStopsRests(t *testing.T) {
	g := newGround(t)
	ids := map[string]string{
		"apache": g.create("apache", nil, asApache(t, "")),
		"always": g.create("always", nil, asApache(t, container.RestartPolicyAlways)),
		"pair":   g.create("pair", map[string]string{"SlimFaas/ReplicasAtStart": "2"}, nil),
	}
	if err := g.engine.detectPodman(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !g.engine.podman.Load() { // Podman has no pause between two starts
		ids["loop"] = g.create("loop", nil, func(c *container.Config, h *container.HostConfig) {
			c.Env, h.RestartPolicy.Name = []string{"PORT=none"}, container.RestartPolicyAlways
		})
	}
	g.drive()
	scaler, _ := g.scaler()
	seen := orchestratortest.Watch(t, scaler)
	stop := func(name string) {
		if _, err := g.engine.api().ContainerStop(t.Context(), ids[name], client.ContainerStopOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for name, id := range ids {
		if _, err := g.engine.api().ContainerStart(t.Context(), id, client.ContainerStartOptions{}); err != nil {
			t.Fatal(err)
		}
		if name == "loop" {
			continue
		}
		n := 1
		if name == "pair" {
			n = 2
		}
		seen.Wait(t, name, "to be awake", ready(n))
	}
	for name, id := range ids {
		if name == "loop" {
			testkit.Eventually(t, 20*time.Second, "the engine is about to start again what crashes", func() bool {
				return g.inspect(id).State.Status == container.StateRestarting
			})
		}
		stop(name)
	}
	for name := range ids {
		seen.Wait(t, name, "to be stopped by its user", func(w orchestrator.Workload) bool {
			return w.StoppedByUser && !w.Finished && ready(0)(w)
		})
	}
	for _, clone := range g.clones() {
		g.untilRemoved(clone)
	}
	for name, id := range ids {
		if now := g.inspect(id).State.Status; now != container.StateExited {
			t.Errorf("%s is %s after its user has stopped it", name, now)
		}
	}
	wake(t, scaler, "apache")
	seen.Wait(t, "apache", "to be awake after a call", ready(1))
}
