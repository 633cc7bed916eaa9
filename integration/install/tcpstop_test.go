package install

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/harness"
)

// savingClient writes to Redis when it is asked to stop. Its arguments are its name and the port of Redis. The process
// first calls the stopped function, and is killed if that call is held.
const savingClient = `stop() {
  trap '' TERM
  [ $1 != process ] || curl -s --noproxy '*' "$SLIMFAAS_URL/function/shop/"
  echo "$1 got $(redis-cli -p $2 set $1 saved 2>&1)" >>events.log
  exit
}
trap 'stop "$@"' TERM
echo "$1 started" >>events.log
while :; do sleep 0.1; done
`

func TestTCPPortOutlastsItsClients(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "redis-cli", "curl")
	for name, hasNeighbor := range map[string]bool{"last project": false, "one of two": true} {
		t.Run(name, func(t *testing.T) {
			m := Machine{Command: localCommands(t)}
			if hasNeighbor {
				m.Up(t, writeApp(t, "blog", map[string]string{"index.html": "ok"}))
			}
			up := m.Up(t, writeApp(t, "shop", map[string]string{"client.sh": savingClient, "slimfaas.local.yaml": fmt.Sprintf(`
functions:
  shop: {command: [sh, client.sh, function, "%[1]d"], health: {none: true}}
  store:
    command: redis-server --bind 127.0.0.1 --port {port}
    annotations: {SlimFaas/Listen: %[1]d/tcp}
processes:
  consumer: {command: [sh, client.sh, process, "%[1]d"]}
jobs:
  report: {command: [sh, client.sh, job, "%[1]d"]}
`, unusedPort(t))}))
			up.runCLI("wake", "store", "--wait", waitTimeout.String())
			up.runCLI("run", "report")
			clients := []string{"function", "process", "job"}
			for _, client := range clients {
				up.awaitEvent(client+" started", 1)
			}
			up.runCLI("down")
			for _, client := range clients {
				if got, want := readEventLog(up.dir), client+" got OK"; !strings.Contains(got, want) {
					t.Errorf("events = %q, want them to contain %q", got, want)
				}
			}
			if got := readEventLog(up.dir); strings.Index(got, "job got") > strings.Index(got, "function got") {
				t.Errorf("events = %q, want the job to stop before the function that it may need", got)
			}
		})
	}
}
