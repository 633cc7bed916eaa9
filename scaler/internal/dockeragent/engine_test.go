package dockeragent

import (
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	agentclient "github.com/slimfaas/slimfaas/scaler/internal/orchestrator/agentclient"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/orchestratortest"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// engineVariable names the Docker engine these tests may use, as DOCKER_HOST would. Without it they are skipped: `make e2e-compose` starts an
// engine of its own and sets it.
const engineVariable = "SLIMFAAS_E2E_DOCKER_HOST"

// testImage is the demo function, which `make images` makes.
const testImage = "slimfaas/demo-function:dev"

// ground is an engine with a driver that sees only the containers of one test.
type ground struct {
	t      *testing.T
	engine *engine
	space  string // label SlimFaas/Namespace of its containers, and the end of their names
	state  string
	jobs   job.Configurations
	driver *Driver // the last one started
}

func newGround(t *testing.T) *ground {
	t.Helper()
	host := os.Getenv(engineVariable)
	if host == "" {
		t.Skipf("no Docker engine: set %s", engineVariable)
	}
	e, err := newEngine(host)
	if err != nil {
		t.Fatal(err)
	}
	g := &ground{t: t, engine: e, space: strings.ToLower(rand.Text()[:8]), state: t.TempDir()}
	t.Cleanup(func() {
		defer e.close()
		left, err := e.api().ContainerList(context.Background(), client.ContainerListOptions{
			All: true, Filters: client.Filters{}.Add("label", labelNamespace+"="+g.space),
		})
		if err != nil {
			t.Error(err)
		}
		for i := range left.Items {
			if err := e.removeContainer(context.Background(), left.Items[i].ID); err != nil {
				t.Error(err)
			}
		}
	})
	return g
}

// create makes a container of a function and leaves it in state created. alter may change it.
func (g *ground) create(name string, labels map[string]string, alter func(*container.Config, *container.HostConfig)) (id string) {
	g.t.Helper()
	config := &container.Config{Image: testImage, Labels: map[string]string{labelFunction: "true", labelNamespace: g.space, labelApp: name}}
	maps.Copy(config.Labels, labels)
	host := &container.HostConfig{}
	if alter != nil {
		alter(config, host)
	}
	made, err := g.engine.api().ContainerCreate(g.t.Context(),
		client.ContainerCreateOptions{Config: config, HostConfig: host, Name: name + "-" + g.space})
	if err != nil {
		g.t.Fatal(err)
	}
	return made.ID
}

// drive runs a driver until stop, which waits for its end.
func (g *ground) drive() (stop func()) {
	g.t.Helper()
	d, err := New(Options{Host: os.Getenv(engineVariable), Namespace: g.space, StateDir: g.state, Jobs: g.jobs, Log: slog.New(slog.NewTextHandler(g.t.Output(), nil))})
	if err != nil {
		g.t.Fatal(err)
	}
	g.driver = d
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- d.Serve(ctx, "secret") }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			g.t.Errorf("the driver ended: %v", err)
		}
	})
	g.t.Cleanup(stop)
	return stop
}

// scaler is what a scaler has: a client of the socket. Its connections can be cut.
func (g *ground) scaler() (*agentclient.Driver, *orchestratortest.Relay) {
	g.t.Helper()
	socket := filepath.Join(g.state, wire.LocalSocket)
	deadline := time.Now().Add(20 * time.Second)
	for _, err := os.Stat(socket); err != nil; _, err = os.Stat(socket) {
		if time.Now().After(deadline) {
			g.t.Fatalf("no socket: %v", err)
		}
		time.Sleep(5 * time.Millisecond)
	}
	relay := orchestratortest.NewRelay(g.t, "unix", socket)
	client := agentclient.New(agentclient.Options{Socket: relay.Address, Token: "secret"})
	g.t.Cleanup(client.Close)
	return client, relay
}

func TestConformance(t *testing.T) {
	orchestratortest.Run(t, func(t *testing.T) orchestratortest.Fixture {
		g := newGround(t)
		g.create("single", map[string]string{"SlimFaas/ReplicasMin": "0", "SlimFaas/ReplicasAtStart": "1"}, nil)
		g.create("pair", map[string]string{"SlimFaas/ReplicasMin": "0", "SlimFaas/ReplicasAtStart": "2"}, nil)
		g.drive()
		scaler, relay := g.scaler()
		return orchestratortest.Fixture{Orchestrator: scaler, Single: "single", Pair: "pair", Interrupt: func() { relay.Cut(0) }}
	})
}
