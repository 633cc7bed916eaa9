package dockeragent

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/shared/function"
)

// newDriverWithFakeEngine returns a driver whose engine is an HTTP handler. The driver is not started.
func newDriverWithFakeEngine(t *testing.T, engine http.HandlerFunc) *Driver {
	t.Helper()
	server := httptest.NewServer(engine)
	t.Cleanup(server.Close)
	d, err := New(Options{Host: "tcp://" + server.Listener.Addr().String(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.engine.close)
	return d
}

// runningShop returns the inspect response of a function named shop that started an hour ago.
func runningShop() *container.InspectResponse {
	began := time.Now().Add(-time.Hour).Format(time.RFC3339Nano)
	return &container.InspectResponse{
		ID: "shop", Name: "/shop", HostConfig: &container.HostConfig{}, NetworkSettings: &container.NetworkSettings{},
		Config: &container.Config{Labels: map[string]string{labelFunction: "true"}, StopSignal: "SIGWINCH"},
		State:  &container.State{Status: container.StateRunning, StartedAt: began},
	}
}

// eventFixture is a driver that knows one running function, shop, and receives engine events from the test.
type eventFixture struct {
	*Driver
	shop *container.InspectResponse
}

func newEventFixture(t *testing.T) eventFixture {
	t.Helper()
	fixture := eventFixture{newDriverWithFakeEngine(t, http.NotFound), runningShop()}
	fixture.engineUnreachable = false
	fixture.updateContainer("shop", newContainerInfo(fixture.shop, nil), true)
	return fixture
}

// sendEvents delivers a space-separated list of events, such as "kill=15 die", that happened ago. Every
// container other than shop is not a function.
func (fixture eventFixture) sendEvents(id string, ago time.Duration, actions string) {
	canceled, cancel := context.WithCancel(context.Background())
	cancel() // so that the driver sends nothing to the engine
	at := time.Now().Add(-ago)
	for entry := range strings.FieldsSeq(actions) {
		attributes := map[string]string{}
		action, signal, hasSignal := strings.Cut(entry, "=")
		if hasSignal {
			attributes["signal"] = signal
		}
		if id == "shop" {
			attributes[labelFunction] = "true"
		}
		fixture.handleEvent(canceled, events.Message{
			Type: events.ContainerEventType, Action: events.Action(action), TimeNano: at.UnixNano(),
			Actor: events.Actor{ID: id, Attributes: attributes},
		})
		fixture.wg.Wait()
		if id == "shop" && action == "die" {
			fixture.shop.State.Status, fixture.shop.State.FinishedAt = container.StateExited, at.Format(time.RFC3339Nano)
			fixture.updateContainer(id, newContainerInfo(fixture.shop, nil), false)
		}
	}
}

// The events are those of Docker's page "docker system events" (moby, daemon/kill.go and daemon/stop.go) and of
// podman-events(1) (libpod/container_internal.go and libpod/container_api.go).
func TestEventsIdentifyUserStops(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		events       string
		code         int
		wantUserStop bool
	}{
		"docker stop":                        {"kill=28 die stop", 0, true},
		"docker stop, before the stop event": {"kill=28 die", 0, true},
		"docker stop that takes too long":    {"kill=28 kill=9 die stop", 137, true},
		"docker stop between two starts":     {"die stop", 1, true},
		"docker kill":                        {"kill=9 die", 137, true},
		"a crash":                            {"die", 1, false},
		"a crash after a reload":             {"kill=1 die", 1, false},
		"a clean exit":                       {"die", 0, false},
		"podman stop":                        {"die stop cleanup", 0, true},
		"podman stop without a stop event":   {"die cleanup cleanup", 0, true},
		"podman kill":                        {"kill die cleanup", 137, true},
		"a crash on Podman":                  {"die cleanup", 1, false},
	} {
		fixture := newEventFixture(t)
		fixture.shop.State.ExitCode = c.code
		fixture.sendEvents("shop", 0, c.events)
		if got := fixture.workloadByContainer["shop"].plan.StoppedByUser(); got != c.wantUserStop {
			t.Errorf("%s: StoppedByUser() = %v", name, got)
		}
	}
}

// An engine that shuts down signals all containers at once, and waits for the slowest (moby,
// daemon/daemon.go).
func TestSlowEngineShutdownIsNotUserStop(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for name, c := range map[string]struct {
		shopStopped, slowSignaled, slowStopped time.Duration // how long before the disconnect
		wantUserStop                           bool
	}{
		"the engine stops both":     {41 * s, 40 * s, 0, false},
		"the user was earlier":      {60 * s, 40 * s, 0, true},
		"the user has stopped both": {100 * s, 100 * s, 60 * s, true},
	} {
		fixture := newEventFixture(t)
		fixture.sendEvents("shop", c.shopStopped, "kill=28 die stop")
		fixture.sendEvents("slow", c.slowSignaled, "kill=15")
		fixture.sendEvents("slow", c.slowStopped, "kill=9 die stop")
		fixture.handleDisconnect()
		if got := fixture.workloadByContainer["shop"].plan.StoppedByUser(); got != c.wantUserStop {
			t.Errorf("%s: StoppedByUser() = %v", name, got)
		}
	}
}

// An engine refuses a version of the API that it does not know (moby, daemon/server/middleware/version.go).
func TestAPIVersionIsRenegotiatedAfterDowngrade(t *testing.T) {
	t.Parallel()
	var minor atomic.Int64
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		version := fmt.Sprintf("1.%d", minor.Load())
		w.Header().Set("Api-Version", version)
		if r.URL.Path != "/_ping" && r.URL.Path != "/v"+version+"/version" {
			http.Error(w, "client version is too new", http.StatusBadRequest)
			return
		}
		fmt.Fprint(w, "{}")
	})
	minor.Store(47)
	if err := d.engine.detectPodman(t.Context()); err != nil {
		t.Fatal(err)
	}
	minor.Store(44)
	_ = d.engine.detectPodman(t.Context()) // the driver retries after a failure
	if err := d.engine.detectPodman(t.Context()); err != nil {
		t.Error(err)
	}
}

// Without a timeout in the request, the engine uses the container's, or its own default-stop-timeout.
func TestStopSendsTimeoutOnlyFromLabel(t *testing.T) {
	t.Parallel()
	received := make(chan string, 1)
	d := newDriverWithFakeEngine(t, func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/stop") {
			received <- r.URL.Query().Get("t")
		}
	})
	label := map[string]string{function.AnnotationStopTimeoutSeconds: "20"}
	for name, c := range map[string]struct {
		config container.Config
		podman bool
		want   string
	}{
		"no timeout configured": {},
		"never kill it":         {config: container.Config{StopTimeout: new(-1)}},
		"a label":               {config: container.Config{StopTimeout: new(-1), Labels: label}, want: "20"},
		"a label with a unit": {
			config: container.Config{Labels: map[string]string{function.AnnotationStopTimeoutSeconds: "2m"}}, want: "120",
		},
		"Podman has no default": {podman: true, want: "10"},
	} {
		d.engine.isPodman.Store(c.podman)
		if err := d.engine.stopContainer(t.Context(), "shop", &c.config); err != nil {
			t.Fatal(err)
		}
		if got := <-received; got != c.want {
			t.Errorf("%s: timeout = %q seconds, want %q", name, got, c.want)
		}
	}
}

// `explain` suggests `docker update --restart` and `docker network connect` as fixes, so the agent must see
// their events. Podman calls "destroy" "remove".
func TestEventFilterIncludesUpdatesAndRemovals(t *testing.T) {
	t.Parallel()
	received := make(chan string, 1)
	d := newDriverWithFakeEngine(t, func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/events") {
			received <- r.URL.Query().Get("filters")
		}
	})
	d.engine.subscribeEvents(t.Context(), time.Now())
	filters := <-received
	for _, filter := range []string{"update", "network", "connect", "destroy", "remove"} {
		if !strings.Contains(filters, strconv.Quote(filter)) {
			t.Errorf("%s is not in %s", filter, filters)
		}
	}
}

func TestIPv6OnlyNetwork(t *testing.T) {
	t.Parallel()
	shop := runningShop()
	shop.NetworkSettings.Networks = map[string]*network.EndpointSettings{
		"six": {GlobalIPv6Address: netip.MustParseAddr("fd00::5")},
	}
	if got := newContainerInfo(shop, nil).address; got != "fd00::5" {
		t.Errorf("address = %q", got)
	}
}

// The agent's probe behaves like the container's health check. curl follows a redirect only with -L.
func TestProbeFollowsRedirectsLikeHealthCheck(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			http.Redirect(w, r, "/login", http.StatusFound)
			return
		}
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer server.Close()
	port := server.Listener.Addr().(*net.TCPAddr).Port
	for check, passes := range map[string]bool{
		"curl -f": true, "/usr/bin/curl --fail": true, "curl -fsSL": false, "curl -f --location": false, "wget": false,
	} {
		shop := runningShop()
		shop.Config.Labels[function.AnnotationPort] = strconv.Itoa(port)
		shop.Config.Healthcheck = &container.HealthConfig{Test: []string{"CMD-SHELL", check + " " + server.URL}}
		f := newContainerInfo(shop, nil)
		if err := f.newProber().Probe(t.Context(), "127.0.0.1", port, f.probe); (err == nil) != passes {
			t.Errorf("%s: %v", check, err)
		}
	}
}
