package laptop

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// On SIGTERM, PostgreSQL waits for its clients. If the pool's idle connection were still open then, it would be killed.
//
// With a node-postgres pool connected, PostgreSQL must go through its sleeps and restarts, 20 and 5 in a full run,
// without recovery, and an unlogged table must keep its rows. Set SCALER_IDLE_DRAIN_TIMEOUT=30s to use the default
// instead of 1 s.
func TestPostgreSQLStopsCleanlyDespiteIdlePool(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node", "npm", "pg_isready")
	sleeps := 2
	restarts := 1
	if isFullRun() {
		sleeps = 20
		restarts = 5
	}
	clientDir := t.TempDir()
	if err := os.CopyFS(clientDir, os.DirFS("testdata/pool")); err != nil {
		t.Fatal(err)
	}
	runClient(t, nil, clientDir, "npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund")
	port := unusedPort(t)
	dir := writeApp(t, "postgres", map[string]string{"slimfaas.local.yaml": fmt.Sprintf(`functions:
  postgres:
    command: exec %s -h 127.0.0.1 -p {port}
    health: {command: [pg_isready, -h, 127.0.0.1, -U, postgres, -p, "{port}"], timeoutSeconds: 30}
    shutdown: {timeoutSeconds: 20}
    annotations: {SlimFaas/Listen: %d/tcp, SlimFaas/StreamIdleTimeout: 3s, SlimFaas/TimeoutSecondBeforeSetReplicasMin: 2s}
`, harness.NewPostgres(t), port)})
	commands := localCommands(t)
	up := Machine{Command: func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
		cmd := commands(ctx, dir, argv...)
		cmd.Env = append(cmd.Env, "SCALER_IDLE_DRAIN_TIMEOUT="+cmp.Or(os.Getenv("SCALER_IDLE_DRAIN_TIMEOUT"), "1s"))
		return cmd
	}}.Up(t, dir)

	pool := exec.CommandContext(t.Context(), "node", "pool.js", fmt.Sprintf("postgres://postgres@127.0.0.1:%d", port))
	pool.Dir = clientDir
	input, output := startWithPipes(t, pool)
	rows := 0
	addRow := func() {
		t.Helper()
		rows++
		fmt.Fprintln(input)
		if got, err := output.ReadString('\n'); strings.TrimSpace(got) != strconv.Itoa(rows) {
			t.Fatalf("got %q and %v, want %d rows\n%s", got, err, rows, up.Output())
		}
	}
	cleanStops := func() int { return strings.Count(up.Output(), "database system is shut down") }
	for n := range sleeps + restarts {
		addRow()
		stopsBefore := cleanStops()
		if n < restarts {
			up.runCLI("restart", up.Name)
		}
		if !waitUntil(2*waitTimeout, func() bool { return cleanStops() > stopsBefore }) {
			t.Fatalf("PostgreSQL did not shut down:\n%s", up.Output())
		}
	}
	addRow()
	for _, text := range []string{"not properly shut down", "automatic recovery", "SIGKILL"} {
		if strings.Contains(up.Output(), text) {
			t.Fatalf("%q was printed:\n%s", text, up.Output())
		}
	}
	t.Logf("figure %d clean stops, %d rows", cleanStops(), rows)
}
