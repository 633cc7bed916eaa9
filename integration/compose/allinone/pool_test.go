//go:build compose

package allinone

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// postgresComposeFile follows docs/guides/existing-application.md. Unlike the official image, this one is stopped with
// SIGTERM, on which PostgreSQL waits for its clients.
const postgresComposeFile = `services:
  slimfaas:
    image: %[1]s
    environment: {EDGE_LISTEN_PORTS: "5432", SCALER_IDLE_DRAIN_TIMEOUT: %[4]s}
    ports: ["127.0.0.1:35432:5432"]
    volumes: ["%[2]s:/var/run/docker.sock"]
    networks: {default: {aliases: [db]}}
  db-server:
    image: %[3]s
    user: nobody
    command: [sh, -c, "test -d /tmp/db || { initdb --no-sync --locale=C -A trust -U postgres /tmp/db &&
      echo host all all all trust >>/tmp/db/pg_hba.conf; } && exec postgres -D /tmp/db -h 0.0.0.0 -k /tmp"]
    expose: ["5432"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]}
    labels:
      SlimFaas/Function: "true"
      SlimFaas/Listen: 5432/tcp
      SlimFaas/TcpAllowFrom: all
      SlimFaas/StreamIdleTimeout: 3s
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "2"
`

// skipUnlessCI skips the test, or fails it if CI=true.
func skipUnlessCI(t *testing.T, reason string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal(reason)
	}
	t.Skip(reason)
}

// importPostgresImage builds an image from this machine's PostgreSQL, so that the test needs no registry.
func importPostgresImage(t *testing.T) string {
	t.Helper()
	const image = "slimfaas-e2e/postgres"
	installations, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(installations) == 0 {
		skipUnlessCI(t, "Debian's postgresql is not installed")
	}
	bin := filepath.Dir(installations[len(installations)-1])
	home := filepath.Dir(bin)
	programs := []string{"/bin/sh", bin + "/postgres", bin + "/initdb", bin + "/pg_isready"}
	files := append(slices.Clone(programs), "/etc/passwd", "/etc/group", "/usr/share/zoneinfo/UTC",
		"/usr/share/postgresql/"+filepath.Base(home), home+"/lib/plpgsql.so", home+"/lib/dict_snowball.so")
	for _, program := range programs {
		files = append(files, regexp.MustCompile(`/\S+`).FindAllString(runCommand(t, "", "ldd", program), -1)...)
	}
	slices.Sort(files)
	archive := filepath.Join(t.TempDir(), "postgres.tar")
	runCommand(t, "", "tar", append([]string{"-ch", "--hard-dereference", "-f", archive}, slices.Compact(files)...)...)
	runCommand(t, "", "tar", "-r", "--no-recursion", "-f", archive, "/tmp")
	docker(t, "import", "--change", "ENV PATH=/bin:"+bin, archive, image)
	t.Cleanup(func() { docker(t, "rmi", image) })
	return image
}

// startPool runs a node-postgres pool. The returned function adds a row to an unlogged table, and returns the number of
// rows or an error message.
func startPool(t *testing.T, url string) (addRow func() string) {
	t.Helper()
	modules, _ := filepath.Abs("../../../bin/tools/pool/node_modules")
	if _, err := os.Stat(modules + "/pg"); err != nil {
		skipUnlessCI(t, "node-postgres is not there, which `make e2e-compose` installs with npm")
	}
	pool := exec.CommandContext(t.Context(), "node", "../../laptop/testdata/pool/pool.js", url)
	pool.Env = append(os.Environ(), "NODE_PATH="+modules)
	pool.Stderr = os.Stderr
	input, _ := pool.StdinPipe() // neither fails before Start
	output, _ := pool.StdoutPipe()
	if err := pool.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = pool.Wait() })
	lines := bufio.NewScanner(output)
	return func() string {
		fmt.Fprintln(input)
		lines.Scan()
		return lines.Text()
	}
}

// This is the test of the same name in integration/laptop, with containers.
func TestPostgreSQLStopsCleanlyDespiteIdlePool(t *testing.T) {
	testkit.SkipIfShort(t)
	sleeps := 2
	restarts := 1
	if os.Getenv("SLIMFAAS_FULL") != "" {
		sleeps = 20
		restarts = 5
	}
	addRow := startPool(t, "postgres://postgres@127.0.0.1:35432")
	dir := t.TempDir()
	file := fmt.Appendf(nil, postgresComposeFile, allInOneImage, engineSocket(), importPostgresImage(t),
		cmp.Or(os.Getenv("SCALER_IDLE_DRAIN_TIMEOUT"), "1s"))
	if err := os.WriteFile(filepath.Join(dir, "docker-compose.yml"), file, 0o600); err != nil {
		t.Fatal(err)
	}
	compose := func(args ...string) string {
		argv := slices.Concat(strings.Fields(os.Getenv("COMPOSE")), []string{"-p", "pool"}, args)
		return runCommand(t, dir, argv[0], argv[1:]...)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(compose("logs", "--tail", "60"))
		}
		compose("down", "-v")
	})
	compose("up", "-d")
	serverID := docker(t, "ps", "-aq", "--filter", "label=com.docker.compose.service=db-server")
	serverLog := func() string { return runCommand(t, "", "sh", "-c", "docker logs "+serverID+" 2>&1") }
	cleanStops := func() int { return strings.Count(serverLog(), "database system is shut down") }
	// Until the edge has opened the port, no query reaches the database.
	eventually(t, "the first row is added", func() error {
		if got := addRow(); got != "1" {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
	for n := range sleeps + restarts {
		stopsBefore := cleanStops()
		if n < restarts {
			compose("exec", "-T", "slimfaas", "/edge", "restart", "db-server")
		}
		eventually(t, "PostgreSQL shuts down", func() error {
			if cleanStops() == stopsBefore {
				return fmt.Errorf("it has shut down %d times", stopsBefore)
			}
			return nil
		})
		if got := addRow(); got != strconv.Itoa(n+2) {
			t.Fatalf("got %q, want %d rows", got, n+2)
		}
	}
	if strings.Contains(serverLog(), "recovery") {
		t.Errorf("PostgreSQL ran recovery:\n%s", serverLog())
	}
	t.Logf("figure %d clean stops, %d rows", cleanStops(), sleeps+restarts+1)
}
