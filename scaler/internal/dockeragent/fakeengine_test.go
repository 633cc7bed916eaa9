package dockeragent

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// newDriverWithFakeEngine returns a driver whose engine is an HTTP handler. The driver is not started.
func newDriverWithFakeEngine(t *testing.T, handler http.HandlerFunc) *Driver {
	t.Helper()
	return newDriverIn(t, "", handler)
}

// newDriverIn is newDriverWithFakeEngine with a state directory.
func newDriverIn(t *testing.T, stateDir string, handler http.HandlerFunc) *Driver {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	d, err := New(Options{
		Host:     "tcp://" + server.Listener.Addr().String(),
		StateDir: stateDir,
		Log:      slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.engine.Close)
	return d
}

// runningContainerFixture returns the inspect response of a sample function, named "shop", that started an
// hour ago. Its stop signal is SIGWINCH (28).
func runningContainerFixture() *container.InspectResponse {
	startedAt := time.Now().Add(-time.Hour).Format(time.RFC3339Nano)
	return &container.InspectResponse{
		ID:              "shop",
		Name:            "/shop",
		HostConfig:      &container.HostConfig{},
		NetworkSettings: &container.NetworkSettings{Networks: map[string]*network.EndpointSettings{"bridge": {}}},
		Config:          &container.Config{Labels: map[string]string{label.Function: "true"}, StopSignal: "SIGWINCH"},
		State:           &container.State{Status: container.StateRunning, StartedAt: startedAt},
	}
}

// eventFixture is a driver that knows one running function, shop, and receives engine events from the test.
type eventFixture struct {
	*Driver
	shop *container.InspectResponse
}

func newEventFixture(t *testing.T) eventFixture {
	t.Helper()
	fixture := eventFixture{newDriverWithFakeEngine(t, http.NotFound), runningContainerFixture()}
	fixture.engineUnreachable = false
	fixture.updateContainer("shop", newContainerInfo(fixture.shop, nil, nil), true)
	return fixture
}

// sendEvents delivers events for the container id, timestamped age before now. actions is a space-separated
// list, such as "kill=15 die", where 15 is the signal number. Only the container "shop" is a function.
func (fixture eventFixture) sendEvents(id string, age time.Duration, actions string) {
	canceled, cancel := context.WithCancel(context.Background())
	cancel() // so that the driver sends nothing to the engine
	at := time.Now().Add(-age)
	for entry := range strings.FieldsSeq(actions) {
		attributes := map[string]string{}
		action, signal, hasSignal := strings.Cut(entry, "=")
		if hasSignal {
			attributes["signal"] = signal
		}
		if id == "shop" {
			attributes[label.Function] = "true"
		}
		fixture.handleEvent(canceled, events.Message{
			Type:     events.ContainerEventType,
			Action:   events.Action(action),
			TimeNano: at.UnixNano(),
			Actor:    events.Actor{ID: id, Attributes: attributes},
		})
		fixture.wg.Wait()
		if id == "shop" && action == "die" {
			fixture.shop.State.Status, fixture.shop.State.FinishedAt = container.StateExited, at.Format(time.RFC3339Nano)
			fixture.updateContainer(id, newContainerInfo(fixture.shop, nil, nil), false)
		}
	}
}

// The event sequences are taken from Docker's page "docker system events" (moby, daemon/kill.go and
// daemon/stop.go) and from podman-events(1) (libpod/container_internal.go and libpod/container_api.go).
func TestEventsIdentifyUserStops(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		events       string
		exitCode     int
		wantUserStop bool
	}{
		"docker stop":                               {"kill=28 die stop", 0, true},
		"docker stop, before the stop event":        {"kill=28 die", 0, true},
		"docker stop that takes too long":           {"kill=28 kill=9 die stop", 137, true},
		"docker stop while waiting to be restarted": {"die stop", 1, true},
		"docker kill":                               {"kill=9 die", 137, true},
		"a crash":                                   {"die", 1, false},
		"a crash after a SIGHUP":                    {"kill=1 die", 1, false},
		"a clean exit":                              {"die", 0, false},
		"podman stop":                               {"die stop cleanup", 0, true},
		"podman stop without a stop event":          {"die cleanup cleanup", 0, true},
		"podman kill":                               {"kill die cleanup", 137, true},
		"a crash on Podman":                         {"die cleanup", 1, false},
	} {
		fixture := newEventFixture(t)
		fixture.shop.State.ExitCode = c.exitCode
		fixture.sendEvents("shop", 0, c.events)
		if got := fixture.inventory.workloadByContainer["shop"].planner.StoppedByUser(); got != c.wantUserStop {
			t.Errorf("%s: StoppedByUser() = %t, want %t", name, got, c.wantUserStop)
		}
	}
}

// An engine that shuts down signals all containers at once, and waits for the slowest (moby,
// daemon/daemon.go).
func TestSlowEngineShutdownIsNotUserStop(t *testing.T) {
	t.Parallel()
	const sec = time.Second
	for name, c := range map[string]struct {
		functionStoppedAgo, otherSignaledAgo, otherStoppedAgo time.Duration // how long before the disconnect
		wantUserStop                                          bool
	}{
		"the engine's shutdown stops both containers":       {41 * sec, 40 * sec, 0, false},
		"the user stopped the function before the shutdown": {60 * sec, 40 * sec, 0, true},
		"the user stopped both containers long before":      {100 * sec, 100 * sec, 60 * sec, true},
	} {
		fixture := newEventFixture(t)
		fixture.sendEvents("shop", c.functionStoppedAgo, "kill=28 die stop")
		fixture.sendEvents("slow", c.otherSignaledAgo, "kill=15")
		fixture.sendEvents("slow", c.otherStoppedAgo, "kill=9 die stop")
		fixture.handleDisconnect()
		if got := fixture.inventory.workloadByContainer["shop"].planner.StoppedByUser(); got != c.wantUserStop {
			t.Errorf("%s: StoppedByUser() = %t, want %t", name, got, c.wantUserStop)
		}
	}
}

func TestIPv6OnlyNetwork(t *testing.T) {
	t.Parallel()
	shop := runningContainerFixture()
	shop.NetworkSettings.Networks = map[string]*network.EndpointSettings{
		"six": {GlobalIPv6Address: netip.MustParseAddr("fd00::5")},
	}
	if got := newContainerInfo(shop, nil, nil).address; got != "fd00::5" {
		t.Errorf("address = %q, want fd00::5", got)
	}
}

func TestFrozenContainerIsPublishedUntilItHasStopped(t *testing.T) {
	t.Parallel()
	d := newInertDriver(t)
	d.hasSynced = true
	shop := runningContainerFixture()
	shop.State.Status = container.StatePaused
	shop.Config.Labels[function.AnnotationPort] = "8080"
	d.updateContainer(shop.ID, newContainerInfo(shop, nil, nil), true)
	state := d.publishedState.Workload("shop")
	if state.Annotations[orchestrator.AnnotationFrozen] == "" || len(state.Replicas) != 0 {
		t.Errorf("state while asleep = %+v, want the frozen annotation and no replicas", state)
	}
	must[wire.LocalScaled](t)(d.Scale(wire.LocalScale{Function: "shop", Epoch: 1, IfRevision: state.Revision, End: true}))
	state = d.publishedState.Workload("shop")
	isStopping := len(state.Replicas) == 1 && state.Replicas[0].State == wire.LocalStopping
	if state.Annotations[orchestrator.AnnotationFrozen] != "" || !isStopping {
		t.Errorf("after the request: %+v", state)
	}
}
