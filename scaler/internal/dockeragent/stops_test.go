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

// exitSignalEnv turns the test binary into an HTTP server that exits with code 0 on the signal with the given
// number.
const exitSignalEnv = "TEST_ENDS_ON"

func TestMain(m *testing.M) {
	signalNumber, err := strconv.Atoi(os.Getenv(exitSignalEnv))
	if err != nil {
		os.Exit(m.Run())
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.Signal(signalNumber))
	go func() { _ = (&http.Server{Addr: ":8080", ReadHeaderTimeout: time.Second}).ListenAndServe() }()
	<-signals
}

// stopsLikeApache makes a container stop like Apache in the php images: it receives SIGWINCH, and exits with code 0.
func stopsLikeApache(t *testing.T, policy container.RestartPolicyMode) func(*container.Config, *container.HostConfig) {
	testBinary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return func(c *container.Config, h *container.HostConfig) {
		c.Entrypoint = []string{"/apache"}
		c.StopSignal = "SIGWINCH"
		c.Env = []string{exitSignalEnv + "=" + strconv.Itoa(int(syscall.SIGWINCH))}
		h.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: testBinary, Target: "/apache", ReadOnly: true}}
		h.RestartPolicy.Name = policy
	}
}

// A container that the user stops stays stopped until an operator wakes it, regardless of signal, exit
// code and timing.
func TestUserStoppedContainerStaysStopped(t *testing.T) {
	env := newEngineEnv(t)
	ids := map[string]string{
		"apache": env.createFunction("apache", nil, stopsLikeApache(t, "")),
		"always": env.createFunction("always", nil, stopsLikeApache(t, container.RestartPolicyAlways)),
		"pair":   env.createFunction("pair", map[string]string{"SlimFaas/ReplicasAtStart": "2"}, nil),
	}
	if err := env.engine.DetectPodman(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !env.engine.IsPodman() { // Podman restarts at once, so the state "restarting" cannot be observed
		ids["loop"] = env.createFunction("loop", nil, func(c *container.Config, h *container.HostConfig) {
			c.Env = []string{"PORT=none"}
			h.RestartPolicy.Name = container.RestartPolicyAlways
		})
	}
	env.startAgent()
	scaler, _ := env.connectScaler()
	recorder := orchestratortest.StartRecorder(t, scaler)
	dockerStop := func(name string) {
		if _, err := env.engine.API().ContainerStop(t.Context(), ids[name], client.ContainerStopOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	for name, id := range ids {
		if _, err := env.engine.API().ContainerStart(t.Context(), id, client.ContainerStartOptions{}); err != nil {
			t.Fatal(err)
		}
		if name == "loop" {
			continue
		}
		wantReplicas := 1
		if name == "pair" {
			wantReplicas = 2
		}
		recorder.WaitForWorkload(t, name, "to be awake", hasReadyReplicas(wantReplicas))
	}
	for name, id := range ids {
		if name == "loop" {
			testkit.Eventually(t, 20*time.Second, "the engine is about to restart the crashing container", func() bool {
				return env.inspect(id).State.Status == container.StateRestarting
			})
		}
		dockerStop(name)
	}
	for name := range ids {
		recorder.WaitForWorkload(t, name, "to be stopped by its user", func(w orchestrator.Workload) bool {
			return w.StoppedByUser && !w.RanToCompletion && hasReadyReplicas(0)(w)
		})
	}
	for _, clone := range env.cloneIDs() {
		env.waitRemoved(clone)
	}
	for name, id := range ids {
		if status := env.inspect(id).State.Status; status != container.StateExited {
			t.Errorf("%s is %s after its user has stopped it", name, status)
		}
	}
	mustWakeAsOperator(t, scaler, "apache")
	recorder.WaitForWorkload(t, "apache", "to be awake after an operator's wake", hasReadyReplicas(1))
}
