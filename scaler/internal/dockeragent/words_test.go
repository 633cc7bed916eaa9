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

// beforeStandIn makes a driver whose engine is a handler. The driver does not run.
func beforeStandIn(t *testing.T, engine http.HandlerFunc) *Driver {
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

// runningShop is what the engine says of a function that began an hour ago.
func runningShop() *container.InspectResponse {
	began := time.Now().Add(-time.Hour).Format(time.RFC3339Nano)
	return &container.InspectResponse{
		ID: "shop", Name: "/shop", HostConfig: &container.HostConfig{}, NetworkSettings: &container.NetworkSettings{},
		Config: &container.Config{Labels: map[string]string{labelFunction: "true"}, StopSignal: "SIGWINCH"},
		State:  &container.State{Status: container.StateRunning, StartedAt: began},
	}
}

// hearing is a driver that knows the shop, and hears the events that a test tells it.
type hearing struct {
	*Driver
	shop *container.InspectResponse
}

func newHearing(t *testing.T) hearing {
	t.Helper()
	h := hearing{beforeStandIn(t, http.NotFound), runningShop()}
	h.disconnected = false
	h.updateContainer("shop", newContainerInfo(h.shop, nil), true)
	return h
}

// hear takes events such as "kill=15 die". All containers but the shop are no functions.
func (h hearing) hear(id string, ago time.Duration, words string) {
	over, cancel := context.WithCancel(context.Background())
	cancel() // the driver asks the engine nothing
	at := time.Now().Add(-ago)
	for word := range strings.FieldsSeq(words) {
		attributes := map[string]string{}
		action, signal, said := strings.Cut(word, "=")
		if said {
			attributes["signal"] = signal
		}
		if id == "shop" {
			attributes[labelFunction] = "true"
		}
		h.handleEvent(over, events.Message{
			Type: events.ContainerEventType, Action: events.Action(action), TimeNano: at.UnixNano(),
			Actor: events.Actor{ID: id, Attributes: attributes},
		})
		h.work.Wait()
		if id == "shop" && action == "die" {
			h.shop.State.Status, h.shop.State.FinishedAt = container.StateExited, at.Format(time.RFC3339Nano)
			h.updateContainer(id, newContainerInfo(h.shop, nil), false)
		}
	}
}

// The events are those of Docker's page "docker system events" (moby, daemon/kill.go and daemon/stop.go) and of
// podman-events(1) (libpod/container_internal.go and libpod/container_api.go).
func TestTheEnginesEventsSayWhoEndedAContainer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		events string
		code   int
		user   bool
	}{
		"docker stop":                       {"kill=28 die stop", 0, true},
		"docker stop, before its last word": {"kill=28 die", 0, true},
		"docker stop that takes too long":   {"kill=28 kill=9 die stop", 137, true},
		"docker stop between two starts":    {"die stop", 1, true},
		"docker kill":                       {"kill=9 die", 137, true},
		"a crash":                           {"die", 1, false},
		"a crash after a reload":            {"kill=1 die", 1, false},
		"an end":                            {"die", 0, false},
		"podman stop":                       {"die stop cleanup", 0, true},
		"podman stop whose word is lost":    {"die cleanup cleanup", 0, true},
		"podman kill":                       {"kill die cleanup", 137, true},
		"a crash on Podman":                 {"die cleanup", 1, false},
	} {
		h := newHearing(t)
		h.shop.State.ExitCode = c.code
		h.hear("shop", 0, c.events)
		if got := h.byContainer["shop"].plan.StoppedByUser(); got != c.user {
			t.Errorf("%s: its user has stopped it: %v", name, got)
		}
	}
}

// An engine that ends signals all containers at once, and waits for the slowest (moby, daemon/daemon.go).
func TestAnEngineMayTakeLongToEnd(t *testing.T) {
	t.Parallel()
	const s = time.Second
	for name, c := range map[string]struct {
		shop, slowBegins, slowEnds time.Duration // before the engine is gone
		user                       bool
	}{
		"the engine stops both":     {41 * s, 40 * s, 0, false},
		"the user was earlier":      {60 * s, 40 * s, 0, true},
		"the user has stopped both": {100 * s, 100 * s, 60 * s, true},
	} {
		h := newHearing(t)
		h.hear("shop", c.shop, "kill=28 die stop")
		h.hear("slow", c.slowBegins, "kill=15")
		h.hear("slow", c.slowEnds, "kill=9 die stop")
		h.handleDisconnect()
		if got := h.byContainer["shop"].plan.StoppedByUser(); got != c.user {
			t.Errorf("%s: the shop rests: %v", name, got)
		}
	}
}

// An engine refuses a version of the API that it does not know (moby, daemon/server/middleware/version.go).
func TestAnOlderEngineMayComeBack(t *testing.T) {
	t.Parallel()
	var minor atomic.Int64
	d := beforeStandIn(t, func(w http.ResponseWriter, r *http.Request) {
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
	_ = d.engine.detectPodman(t.Context()) // the driver asks again after a failure
	if err := d.engine.detectPodman(t.Context()); err != nil {
		t.Error(err)
	}
}

// Without a time in the request the engine takes the container's, or its own default-stop-timeout.
func TestAStopNamesATimeOnlyWhereALabelDoes(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 1)
	d := beforeStandIn(t, func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/stop") {
			asked <- r.URL.Query().Get("t")
		}
	})
	label := map[string]string{function.AnnotationStopTimeoutSeconds: "20"}
	for name, c := range map[string]struct {
		config container.Config
		podman bool
		want   string
	}{
		"nothing is said":       {},
		"never kill it":         {config: container.Config{StopTimeout: new(-1)}},
		"a label":               {config: container.Config{StopTimeout: new(-1), Labels: label}, want: "20"},
		"a label with a unit":   {config: container.Config{Labels: map[string]string{function.AnnotationStopTimeoutSeconds: "2m"}}, want: "120"},
		"Podman has no default": {podman: true, want: "10"},
	} {
		d.engine.podman.Store(c.podman)
		if err := d.engine.stopContainer(t.Context(), "shop", &c.config); err != nil {
			t.Fatal(err)
		}
		if got := <-asked; got != c.want {
			t.Errorf("%s: the engine is told %q seconds, want %q", name, got, c.want)
		}
	}
}

// `explain` names `docker update --restart` and `docker network connect`. Podman says "remove" for "destroy".
func TestTheEngineIsAskedForRemediesAndRemovals(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 1)
	d := beforeStandIn(t, func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/events") {
			asked <- r.URL.Query().Get("filters")
		}
	})
	d.engine.subscribeEvents(t.Context(), time.Now())
	filters := <-asked
	for _, word := range []string{"update", "network", "connect", "destroy", "remove"} {
		if !strings.Contains(filters, strconv.Quote(word)) {
			t.Errorf("%s is not in %s", word, filters)
		}
	}
}

func TestANetworkMayHaveIPv6Alone(t *testing.T) {
	t.Parallel()
	shop := runningShop()
	shop.NetworkSettings.Networks = map[string]*network.EndpointSettings{
		"six": {GlobalIPv6Address: netip.MustParseAddr("fd00::5")},
	}
	if got := newContainerInfo(shop, nil).address; got != "fd00::5" {
		t.Errorf("it is called at %q", got)
	}
}

// The driver asks as the container's check would. curl follows a redirect only with -L.
func TestARedirectIsFollowedWhereTheCheckFollowsIt(t *testing.T) {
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
		if err := f.newProber().Ask(t.Context(), "127.0.0.1", port, f.probe); (err == nil) != passes {
			t.Errorf("%s: %v", check, err)
		}
	}
}
