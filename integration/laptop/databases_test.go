package laptop

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// databaseClientApp is a Node server that counts each request to /count, and each of its own shutdowns, in
// both Redis and PostgreSQL.
const databaseClientApp = `const { execFileSync, spawnSync } = require('node:child_process')
const run = (...argv) => execFileSync(argv[0], argv.slice(1)).toString().trim()
const count = () => {
  const sql = 'create table if not exists n (); insert into n default values; select count(*) from n'
  const rows = run('psql', '-qAt', '-h', '127.0.0.1', '-p', process.env.DB_PORT, '-U', 'postgres', '-c', sql)
  const redis = (...words) => run('redis-cli', '-p', process.env.CACHE_PORT, ...words)
  redis('set', 'key' + rows, 'value')
  return 'rows=' + rows + ' keys=' + redis('dbsize') + '.'
}
// PostgreSQL opens its port before it accepts sessions. Status 1 means just that, and a closed port gives 2.
while (spawnSync('pg_isready', ['-h', '127.0.0.1', '-p', process.env.DB_PORT, '-U', 'postgres']).status === 1);
process.on('SIGTERM', () => { count(); process.exit() })
require('node:http').createServer((req, res) => res.end(req.url === '/count' ? count() : 'ok')).listen(process.env.PORT)
`

func unusedPort(t testing.TB) int {
	t.Helper()
	return cluster.ReservePortRange(t, 1)
}

// Redis and PostgreSQL, started by shell commands, sleep and wake 20 times in a full run. No key may be lost, and
// PostgreSQL must never run crash recovery.
func TestDatabasesKeepTheirDataAcrossSleep(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "node", "psql", "pg_isready", "redis-server", "redis-cli")
	sleepCycles := 2
	if os.Getenv("SLIMFAAS_FULL") != "" {
		sleepCycles = 20
	}
	up := Machine{}.Up(t,
		writeApp(t, "api", map[string]string{"app.js": databaseClientApp, "slimfaas.local.yaml": fmt.Sprintf(`
functions:
  api:
    command: node app.js
    environment: {DB_PORT: "%[2]d", CACHE_PORT: "%[3]d"}
    annotations: {SlimFaas/DependsOn: "db,cache"}
    shutdown: {timeoutSeconds: 30}
  db:
    command: %[1]s -h 127.0.0.1 -p %[2]d
    annotations: {SlimFaas/TimeoutSecondBeforeSetReplicasMin: 1s}
    shutdown: {timeoutSeconds: 30}
  cache:
    command: redis-server --bind 127.0.0.1 --port %[3]d
    annotations: {SlimFaas/TimeoutSecondBeforeSetReplicasMin: 1s}
`, harness.NewPostgres(t), unusedPort(t), unusedPort(t))}))
	allStopped := func() bool {
		var status struct{ Workloads []struct{ Replicas []any } }
		if err := json.Unmarshal([]byte(up.runCLI("local", "status", "--json")), &status); err != nil {
			t.Fatal(err)
		}
		running := 0
		for _, w := range status.Workloads {
			running += len(w.Replicas)
		}
		return running == 0
	}
	for cycle := range sleepCycles + 1 {
		// Each earlier cycle counted one request and one shutdown.
		up.Get("/count", fmt.Sprintf("rows=%[1]d keys=%[1]d.", 2*cycle+1))
		if cycle == sleepCycles {
			break
		}
		up.Sleep()
		if !waitUntil(waitTimeout, allStopped) {
			t.Fatalf("the databases do not sleep:\n%s", up.runCLI("ls"))
		}
	}
	up.CtrlC()
	output := up.Output()
	for text, want := range map[string]int{
		"database system is shut down": sleepCycles + 1, "DB saved on disk": sleepCycles + 1,
		"not properly shut down": 0, "automatic recovery": 0, "SIGKILL": 0, "is down": 0,
	} {
		if got := strings.Count(output, text); got != want {
			t.Errorf("%q was printed %d times, want %d", text, got, want)
		}
	}
	if t.Failed() {
		t.Log(output)
	}
}
