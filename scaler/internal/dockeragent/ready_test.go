package dockeragent

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestHealthCommandIsTriedBeforeItsURLAtEveryWake(t *testing.T) {
	t.Parallel()
	var execs, requests atomic.Int32
	application := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer application.Close()
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/exec") {
			execs.Add(1)
			w.WriteHeader(http.StatusForbidden) // like a socket proxy
		}
	})
	d.rootCtx = t.Context()
	address := netip.MustParseAddrPort(application.Listener.Addr().String())
	app := containerOnNetwork("wiki", "app", "proxy")
	app.NetworkSettings.Networks["proxy"].IPAddress = address.Addr()
	app.Config.Labels[function.AnnotationPort] = strconv.Itoa(int(address.Port()))
	app.Config.Healthcheck = &container.HealthConfig{Test: []string{"CMD", "curl", "-f", application.URL}}
	for i, step := range []struct {
		status     container.ContainerState
		health     container.Health
		wantChecks int32
		wantReady  bool
	}{
		{container.StateRunning, container.Health{Status: container.Starting}, 1, true},
		{container.StatePaused, container.Health{Status: container.Unhealthy}, 1, false},
		{container.StateRunning, container.Health{Status: container.Unhealthy}, 2, true},
		{container.StateRunning, container.Health{Status: container.Unhealthy, FailingStreak: 1}, 2, true},
		{container.StateRunning, container.Health{Status: container.Unhealthy, FailingStreak: 3}, 2, false},
	} {
		app.State.Status = step.status
		app.State.Health = &step.health
		d.mu.Lock()
		observe(d, app)
		d.mu.Unlock()
		d.wg.Wait()
		replicas := d.publishedState.Workload("app").Replicas
		isReady := len(replicas) == 1 && replicas[0].State == wire.LocalReady && replicas[0].ReadinessProbe == nil
		if isReady != step.wantReady || execs.Load() != step.wantChecks || requests.Load() < step.wantChecks {
			t.Errorf("step %d: %d commands, %d requests, %+v", i, execs.Load(), requests.Load(), replicas)
		}
	}
}
