package laptop

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Each setup has the program "server", which saves to Redis half a second after its stop signal.
func TestStopKeepsDeclaredOrder(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "node")
	// The first port is free, and the second is the store's.
	const (
		store = `store: {command: "redis-server --bind 127.0.0.1 --port %[2]d", health: {tcp: true},
  annotations: {SlimFaas/Port: "%[2]d"}}`
		site     = `site: {command: "slimfaas files ."}`
		needing  = `site: {command: "slimfaas files .", annotations: {SlimFaas/DependsOn: store}}`
		tcpCache = `cache: {command: "redis-server --port {port}", annotations: {SlimFaas/Listen: %[1]d/tcp}}`
		worker   = `server: {command: "node server.js 0 %[2]d"}`
	)
	for name, c := range map[string]struct {
		functions, processes string
		hasNeighbor          bool
	}{
		"named store beside a TCP function": {needing + ", " + store + ", " + tcpCache, worker, false},
		"fixed-port store":                  {site + ", " + store, worker, false},
		"fixed-port store, one of two":      {site + ", " + store, worker, true},
		"named process": {
			`server: {command: "node server.js {port} %[2]d idle", health: {tcp: true},
  annotations: {SlimFaas/DependsOn: "processes:store"}}`,
			`store: {command: "redis-server --bind 127.0.0.1 --port %[2]d"}`,
			false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := Machine{Command: localCommands(t)}
			if c.hasNeighbor {
				m.Up(t, writeApp(t, "blog", map[string]string{"index.html": "ok"}))
			}
			manifest := "functions: {" + c.functions + "}\nprocesses:\n  " + c.processes
			up := m.Up(t, writeApp(t, "shop", map[string]string{
				"server.js":           storeClient,
				"slimfaas.local.yaml": fmt.Sprintf(manifest, unusedPort(t), unusedPort(t)),
			}))
			up.awaitEvent("server connected", 1)
			up.runCLI("down")
			if got, want := readEventLog(up.dir), "server got +OK"; !strings.Contains(got, want) {
				t.Errorf("events = %q, want them to contain %q", got, want)
			}
		})
	}
}

// The drain timeout is longer than the test may take, so the stop would hang if it waited for the worker's connection.
func TestStopDoesNotWaitForItsOwnWorker(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "node")
	m := machineWithDrain(t, endlessDrain)
	up := m.Up(t, writeApp(t, "shop", map[string]string{
		"server.js": storeClient,
		"slimfaas.local.yaml": fmt.Sprintf(`
functions:
  store: {command: "redis-server --bind 127.0.0.1 --port {port}", annotations: {SlimFaas/Listen: %[1]d/tcp}}
processes:
  worker: {command: "node server.js 0 %[1]d"}
`, unusedPort(t)),
	}))
	up.awaitEvent("server connected", 1)
	up.runCLI("down")
	if got, want := readEventLog(up.dir), "server got +OK"; !strings.Contains(got, want) {
		t.Errorf("events = %q, want them to contain %q", got, want)
	}
}
