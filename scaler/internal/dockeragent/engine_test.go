package dockeragent

import (
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/agentclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// engineHostEnv names the environment variable with the address of the Docker engine for these tests, in the
// format of DOCKER_HOST. Without it they are skipped. `make e2e-compose` starts a dedicated engine and sets
// it.
const engineHostEnv = "SLIMFAAS_E2E_DOCKER_HOST"

// testImage is the demo function, built by `make images`.
const testImage = "slimfaas/demo-function:dev"

// engineEnv is a test's isolated namespace on a real Docker engine. The agent (a Driver serving its API) that
// the test starts sees only that test's containers.
type engineEnv struct {
	t              *testing.T
	engine         *engine.Client
	namespace      string // SlimFaas/Namespace of its containers, and the suffix of their names
	stateDir       string
	configuredJobs job.Configurations
	driver         *Driver // the last one started
}

func newEngineEnv(t *testing.T) *engineEnv {
	t.Helper()
	host := os.Getenv(engineHostEnv)
	if host == "" {
		t.Skipf("no Docker engine: set %s", engineHostEnv)
	}
	e, err := engine.New(host)
	if err != nil {
		t.Fatal(err)
	}
	env := &engineEnv{t: t, engine: e, namespace: strings.ToLower(rand.Text()[:8]), stateDir: t.TempDir()}
	t.Cleanup(func() {
		defer e.Close()
		remaining, err := e.API().ContainerList(context.Background(), client.ContainerListOptions{
			All:     true,
			Filters: client.Filters{}.Add("label", label.Namespace+"="+env.namespace),
		})
		if err != nil {
			t.Error(err)
		}
		for i := range remaining.Items {
			if err := e.RemoveContainer(context.Background(), remaining.Items[i].ID); err != nil {
				t.Error(err)
			}
		}
	})
	return env
}

// createFunction creates a function's container without starting it. configure, if not nil, adjusts its
// settings.
func (env *engineEnv) createFunction(
	name string, labels map[string]string, configure func(*container.Config, *container.HostConfig),
) (id string) {
	env.t.Helper()
	config := &container.Config{
		Image:  testImage,
		Labels: map[string]string{label.Function: "true", label.Namespace: env.namespace, label.App: name},
	}
	maps.Copy(config.Labels, labels)
	hostConfig := &container.HostConfig{}
	if configure != nil {
		configure(config, hostConfig)
	}
	created, err := env.engine.API().ContainerCreate(env.t.Context(),
		client.ContainerCreateOptions{Config: config, HostConfig: hostConfig, Name: name + "-" + env.namespace})
	if err != nil {
		env.t.Fatal(err)
	}
	return created.ID
}

// startAgent runs an agent until stop is called or the test ends. stop waits for the agent to exit.
func (env *engineEnv) startAgent() (stop func()) {
	env.t.Helper()
	d, err := New(Options{
		Host:      os.Getenv(engineHostEnv),
		Namespace: env.namespace,
		StateDir:  env.stateDir,
		Jobs:      env.configuredJobs,
		Log:       slog.New(slog.NewTextHandler(env.t.Output(), nil)),
	})
	if err != nil {
		env.t.Fatal(err)
	}
	env.driver = d
	ctx, cancel := context.WithCancel(context.Background())
	serveResult := make(chan error, 1)
	go func() { serveResult <- d.Serve(ctx, "secret") }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-serveResult; err != nil {
			env.t.Errorf("the driver ended: %v", err)
		}
	})
	env.t.Cleanup(stop)
	return stop
}

// connectScaler returns the client that a scaler would use, and a relay with which its connections can be
// cut.
func (env *engineEnv) connectScaler() (*agentclient.Driver, *orchestratortest.Relay) {
	env.t.Helper()
	socket := filepath.Join(env.stateDir, wire.LocalSocket)
	testkit.Eventually(env.t, 20*time.Second, "the agent listens", func() bool {
		conn, err := net.Dial("unix", socket)
		return err == nil && conn.Close() == nil
	})
	relay := orchestratortest.NewRelay(env.t, "unix", socket)
	client := agentclient.New(agentclient.Options{Socket: relay.Address, Token: "secret"})
	env.t.Cleanup(client.Close)
	return client, relay
}

func TestConformance(t *testing.T) {
	orchestratortest.Run(t, func(t *testing.T) orchestratortest.Fixture {
		env := newEngineEnv(t)
		env.createFunction("single", map[string]string{"SlimFaas/ReplicasMin": "0", "SlimFaas/ReplicasAtStart": "1"}, nil)
		env.createFunction("pair", map[string]string{"SlimFaas/ReplicasMin": "0", "SlimFaas/ReplicasAtStart": "2"}, nil)
		env.startAgent()
		scaler, relay := env.connectScaler()
		return orchestratortest.Fixture{
			Orchestrator:       scaler,
			OneReplicaFunction: "single",
			TwoReplicaFunction: "pair",
			InterruptWatch:     func() { relay.Cut(0) },
		}
	})
}

func TestConformanceOfCauses(t *testing.T) {
	env := newEngineEnv(t)
	env.createFunction("exits", nil, func(c *container.Config, _ *container.HostConfig) {
		c.Cmd = []string{"fail", "broken"}
	})
	env.createFunction("missing-command", nil, func(c *container.Config, _ *container.HostConfig) {
		c.Entrypoint = []string{"/missing"}
	})
	env.createFunction("out-of-memory", nil, func(c *container.Config, host *container.HostConfig) {
		c.Env = []string{"HOLD_MB=200"}
		host.Memory = 32 << 20
		host.MemorySwap = host.Memory
	})
	env.createFunction("wrong-port", map[string]string{"SlimFaas/Port": "9"}, nil)
	env.createFunction("unhealthy", map[string]string{"SlimFaas/Health": `{"path": "/crash-reports/health"}`}, nil)
	env.startAgent()
	scaler, _ := env.connectScaler()
	orchestratortest.RunCauseSuite(t, scaler, "missing-image") // a container keeps its image
}
