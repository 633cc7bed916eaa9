package laptop

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// awakeFunctions returns the sorted names of the functions that are not asleep, separated by spaces.
func (u *Up) awakeFunctions() string {
	var functions []struct{ Name, State string }
	if err := json.Unmarshal([]byte(u.runCLI("ls", "--json")), &functions); err != nil {
		u.t.Fatal(err)
	}
	var names []string
	for _, f := range functions {
		if f.State != "Asleep" {
			names = append(names, f.Name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// awaitSleeps waits until `up` has reported count more sleeps than it had in outputBefore, and all functions sleep.
func (u *Up) awaitSleeps(outputBefore string, count int) {
	u.t.Helper()
	if !waitUntil(waitTimeout, func() bool {
		return strings.Count(u.Output()[len(outputBefore):], " is asleep") >= count && u.awakeFunctions() == ""
	}) {
		u.t.Fatalf("the functions do not sleep:\n%s\n%s", u.runCLI("ls"), u.Output())
	}
}

// A member's own connection to another member must not keep the group awake, but that of a client wakes it.
func TestWakeGroupSleepsDespiteItsOwnConnections(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "redis-cli")
	port := fmt.Sprint(unusedPort(t))
	up := Machine{}.Up(t, writeApp(t, "preview", map[string]string{"slimfaas.local.yaml": fmt.Sprintf(`functions:
  redis:
    command: exec redis-server --bind 127.0.0.1 --port {port} --save ''
    annotations: {SlimFaas/Listen: %[1]s/tcp, %[2]s}
  worker:
    command: true >started; while true; do redis-cli -p %[1]s blmove work done left left 0 || sleep 0.1; done
    health: {none: true}
    annotations: {%[2]s}
`, port, "SlimFaas/WakeGroup: a, SlimFaas/TimeoutSecondBeforeSetReplicasMin: 1")}))
	// On a slow machine, the first sleep can come before `up` reports any. The group must also stay asleep for longer
	// than a wake lasts, because until then a connection counts as one of the stopping worker.
	const wakeTTL = 3 * time.Second
	lastAwakeAt := time.Now()
	if !waitUntil(waitTimeout, func() bool {
		if _, err := os.Stat(filepath.Join(up.dir, "started")); err != nil || up.awakeFunctions() != "" {
			lastAwakeAt = time.Now()
		}
		return time.Since(lastAwakeAt) > wakeTTL
	}) {
		t.Fatalf("the functions do not sleep:\n%s\n%s", up.runCLI("ls"), up.Output())
	}
	before := up.Output()
	// The client stays connected until the job is done, because the worker may take longer than the idle timeout.
	const submitJob = `printf 'lpush work first-job\nblpop done 60\n' | redis-cli -p `
	wantSubstrings(t, runClient(t, up, up.dir, "sh", "-c", submitJob+port), "done\nfirst-job")
	up.awaitSleeps(before, 2)
}

// One request wakes a web server, a BullMQ worker and Redis, and not a second such group. It may take one second longer
// than the slowest start, and the group must sleep again. Set a reaches its Redis through an edge port, and set b
// directly.
func TestWakeGroupsWithBullMQ(t *testing.T) {
	if !isFullRun() {
		t.Skip("it installs BullMQ from npm; make e2e-install runs it")
	}
	requirePrograms(t, "node", "npm", "redis-server")
	const set = `
  web-%[1]s: {command: "true >launched; exec node app.js web %[2]d", health: {tcp: true}, annotations: {%[3]s}}
  worker-%[1]s: {command: "true >launched; exec node app.js worker %[2]d", health: {none: true}, annotations: {%[3]s}}
  redis-%[1]s:
    command: true >launched; sleep 1; exec redis-server --bind 127.0.0.1 --port %[4]v --save ''
    health: {tcp: true}
    annotations: {%[3]s, %[5]s}`
	// No request is pending at the first start, so the idle timeout of redis-b must outlast the start of web-b.
	const group = "SlimFaas/WakeGroup: %s, SlimFaas/TimeoutSecondBeforeSetReplicasMin: %d"
	portA := unusedPort(t)
	portB := unusedPort(t)
	dir := writeApp(t, "previews", map[string]string{"slimfaas.local.yaml": "functions:" +
		fmt.Sprintf(set, "a", portA, fmt.Sprintf(group, "a", 5), "{port}", fmt.Sprintf("SlimFaas/Listen: %d/tcp", portA)) +
		fmt.Sprintf(set, "b", portB, fmt.Sprintf(group, "b", 30), portB, "")})
	if err := os.CopyFS(dir, os.DirFS("testdata/bullmq")); err != nil {
		t.Fatal(err)
	}
	runClient(t, nil, dir, "npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund")
	up := Machine{}.Up(t, dir)
	up.awaitSleeps("", 6)
	for _, name := range []string{"a", "b", "a", "b"} {
		before := up.Output()
		sentAt := time.Now()
		_, body, err := get(t.Context(), strings.Replace(up.URL, "web-a", "web-"+name, 1))
		took := time.Since(sentAt).Seconds()
		var webStart, workerStart float64
		if _, scanErr := fmt.Sscanf(body, "done %f %f", &webStart, &workerStart); scanErr != nil {
			t.Fatalf("got %q and %v:\n%s", body, err, up.Output())
		}
		slowest := max(webStart, workerStart)
		marker, err := os.Stat(filepath.Join(dir, "launched"))
		if err != nil {
			t.Fatal(err)
		}
		lastLaunch := marker.ModTime().Sub(sentAt).Seconds()
		t.Logf("figure set %s: all launched after %.2f s, slowest start %.2f s, the job's result after %.2f s",
			name, lastLaunch, slowest, took)
		if took > slowest+1 || lastLaunch > 1 {
			t.Errorf("set %s took more than a second longer than its slowest member", name)
		}
		if got, want := up.awakeFunctions(), fmt.Sprintf("redis-%[1]s web-%[1]s worker-%[1]s", name); got != want {
			t.Errorf("awake are %q, want %q", got, want)
		}
		up.awaitSleeps(before, 3)
	}
}
