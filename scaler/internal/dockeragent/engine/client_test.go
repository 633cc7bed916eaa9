package engine

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/composetest"
	"github.com/slimfaas/slimfaas/shared/function"
)

func newClientOf(t *testing.T, handler http.HandlerFunc) *Client {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	e, err := New("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.Close)
	return e
}

// An engine refuses a version of the API that it does not know (moby, daemon/server/middleware/version.go).
func TestAPIVersionIsRenegotiatedAfterDowngrade(t *testing.T) {
	t.Parallel()
	var apiMinorVersion atomic.Int64
	e := newClientOf(t, func(w http.ResponseWriter, r *http.Request) {
		version := fmt.Sprintf("1.%d", apiMinorVersion.Load())
		w.Header().Set("Api-Version", version)
		if r.URL.Path != "/_ping" && r.URL.Path != "/v"+version+"/version" {
			http.Error(w, "client version is too new", http.StatusBadRequest)
			return
		}
		fmt.Fprint(w, "{}")
	})
	apiMinorVersion.Store(47)
	if err := e.DetectPodman(t.Context()); err != nil {
		t.Fatal(err)
	}
	apiMinorVersion.Store(44)
	_ = e.DetectPodman(t.Context()) // the driver retries after a failure
	if err := e.DetectPodman(t.Context()); err != nil {
		t.Error(err)
	}
}

// Without a timeout in the request, the engine uses the container's, or its own default-stop-timeout.
func TestStopSendsTimeoutOnlyFromLabel(t *testing.T) {
	t.Parallel()
	received := make(chan string, 1)
	e := newClientOf(t, func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/stop") {
			received <- r.URL.Query().Get("t")
		}
	})
	label := map[string]string{function.AnnotationStopTimeoutSeconds: "20"}
	for name, c := range map[string]struct {
		config           container.Config
		isPodman         bool
		wantTimeoutParam string
	}{
		"no timeout configured":                                   {},
		"the container's own timeout of -1 is left to the engine": {config: container.Config{StopTimeout: new(-1)}},
		"a label": {config: container.Config{StopTimeout: new(-1), Labels: label}, wantTimeoutParam: "20"},
		"a label with a unit": {
			config:           container.Config{Labels: map[string]string{function.AnnotationStopTimeoutSeconds: "2m"}},
			wantTimeoutParam: "120",
		},
		"Podman has no default": {isPodman: true, wantTimeoutParam: "10"},
	} {
		e.isPodman.Store(c.isPodman)
		if err := e.StopContainer(t.Context(), "shop", &c.config); err != nil {
			t.Fatal(err)
		}
		if got := <-received; got != c.wantTimeoutParam {
			t.Errorf("%s: timeout = %q seconds, want %q", name, got, c.wantTimeoutParam)
		}
	}
}

// `slimfaas explain` suggests `docker update --restart` and `docker network connect` as fixes, so the driver
// must see their events. Docker's "destroy" event is named "remove" in Podman.
func TestEventFilterIncludesUpdatesAndRemovals(t *testing.T) {
	t.Parallel()
	received := make(chan string, 1)
	e := newClientOf(t, func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/events") {
			received <- r.URL.Query().Get("filters")
		}
	})
	e.SubscribeEvents(t.Context(), time.Now())
	filters := <-received
	for _, filter := range []string{"update", "network", "connect", "destroy", "remove", "extract-to-dir"} {
		if !strings.Contains(filters, strconv.Quote(filter)) {
			t.Errorf("%s is not in %s", filter, filters)
		}
	}
}

// When Compose recreates a container, it mounts the old anonymous volume in the new one. A clone of that
// container, made for an extra replica, must still get a volume of its own.
func TestCloneGetsOwnVolumeAfterRecreate(t *testing.T) {
	t.Parallel()
	const volume = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	hostConfig := &container.HostConfig{Mounts: []mount.Mount{
		{Type: mount.TypeVolume, Source: volume, Target: "/data"},
		{Type: mount.TypeBind, Source: "/etc", Target: "/etc", ReadOnly: true},
	}}
	original := &container.InspectResponse{
		ID:              volume,
		Name:            "/redis-1",
		Config:          &container.Config{},
		HostConfig:      hostConfig,
		NetworkSettings: &container.NetworkSettings{},
		Mounts:          []container.MountPoint{{Type: mount.TypeVolume, Name: volume, Destination: "/data", RW: true}},
	}
	mounts := SpecFromContainer(original, "redis-2").Options.HostConfig.Mounts
	if mounts[0].Source != "" || mounts[1].Source != "/etc" || hostConfig.Mounts[0].Source != volume {
		t.Errorf("the clone has %+v, its original %+v", mounts, hostConfig.Mounts)
	}
}

// Podman 4 has intermediate states that Docker lacks (libpod/define/containerstate.go).
func TestPodmanStatesAreNormalized(t *testing.T) {
	t.Parallel()
	for podmanState, want := range map[container.ContainerState]container.ContainerState{
		"created": "created", "initialized": "created", "running": "running", "stopping": "running",
		"stopped": "exited", "exited": "exited", "paused": "paused", "removing": "removing",
	} {
		c := &container.InspectResponse{State: &container.State{Status: podmanState}, Config: &container.Config{}}
		normalizePodmanInspect(c)
		if got := c.State.Status; got != want {
			t.Errorf("status for %s = %s, want %s", podmanState, got, want)
		}
	}
}

func TestWorkingSetExcludesInactiveCache(t *testing.T) {
	t.Parallel()
	for want, stats := range map[int64]map[string]uint64{
		60: {"total_inactive_file": 40, "inactive_file": 1}, 70: {"inactive_file": 30}, 100: {"inactive_file": 101},
	} {
		response := container.StatsResponse{MemoryStats: container.MemoryStats{Usage: 100, Stats: stats}}
		decoded := composetest.Convert[containerStats](t, response)
		if got := decoded.workingSetBytes(); got != want {
			t.Errorf("100 bytes with %v: %d, expected %d", stats, got, want)
		}
	}
}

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
