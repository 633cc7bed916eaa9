package dockeragent

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestGuessedPortHoldsDependentsOnlyWhileItMayBeRight(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	open := network.MustParsePort(fmt.Sprint(listener.Addr().(*net.TCPAddr).Port))
	type inspected = container.InspectResponse
	for name, c := range map[string]struct {
		edit func(db *inspected)
		want string
	}{
		"another port is open": {func(*inspected) {}, "*"},
		"a slow database":      {func(db *inspected) { delete(db.Config.ExposedPorts, open) }, ""},
		"a worker": {func(db *inspected) {
			delete(db.Config.ExposedPorts, open)
			db.Image = "sha256:app"
		}, "app"},
		"just started": {func(db *inspected) { db.State.StartedAt = time.Now().Format(time.RFC3339Nano) }, ""},
		"a port label": {func(db *inspected) { db.Config.Labels[function.AnnotationPort] = "65535" }, ""},
		"a health check": {func(db *inspected) {
			db.Config.Healthcheck = &container.HealthConfig{Test: []string{"CMD", "false"}}
		}, ""},
	} {
		app := containerOnNetwork("wiki", "app", "proxy")
		app.Image = "sha256:app"
		app.Config.Image = "wiki"
		app.Config.Labels[function.AnnotationDependsOn] = "db"
		db := containerOnNetwork("wiki", "db", "proxy")
		db.NetworkSettings.Networks["proxy"].IPAddress = netip.MustParseAddr("127.0.0.1")
		db.Config.ExposedPorts = network.PortSet{open: {}, network.MustParsePort("65535"): {}}
		c.edit(db)
		d := newInertDriver(t)
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // so that the driver probes nothing by itself
		d.rootCtx = ctx
		d.mu.Lock()
		observe(d, app, db)
		d.mu.Unlock()
		d.wg.Wait()
		w := d.inventory.workloadByName["db"]
		w.readiness[db.ID].ScanOtherPorts(t.Context(), w.containers[db.ID].readinessTarget())
		state := d.publishedState.Workload("db")
		if strings.Join(state.ReadyFor, " ") != c.want || state.Replicas[0].State != wire.LocalStarting {
			t.Errorf("%s: got %+v, want it to be ready only for %q", name, state, c.want)
		}
		if advice := fmt.Sprint("connections on ", open.Num()); c.want == "*" && !strings.Contains(state.DriverWarnings[0], advice) {
			t.Errorf("%s: warnings = %q, want the first to contain %q", name, state.DriverWarnings, advice)
		}
	}
}
