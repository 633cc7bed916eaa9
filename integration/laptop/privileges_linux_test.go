package laptop

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestPortThatOnlyLacksPrivilegesIsAWarning(t *testing.T) {
	text, _ := os.ReadFile("/proc/sys/net/ipv4/ip_unprivileged_port_start")
	if first, _ := strconv.Atoi(strings.TrimSpace(string(text))); first <= 981 {
		t.Skip("port 981 needs no privileges here")
	}
	harness.LimitedParallel(t)
	command := localCommands(t)
	m := Machine{Command: command}
	if os.Geteuid() == 0 {
		requirePrograms(t, "setpriv")
		m.Command = func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
			return command(ctx, dir, append([]string{"setpriv", "--bounding-set=-net_bind_service"}, argv...)...)
		}
	}
	const warning = "warning: port 981 is in use, or needs privileges, so it does not lead to billing"
	first := writeCheckout(t, m, "first", withListen("981"))
	output := first.start()
	wantSubstrings(t, output, warning)
	if strings.Contains(output, ":981") {
		t.Errorf("up prints the closed port as an address:\n%s", output)
	}
	first.wantOwn(first.runCLI("call", "billing", "/who"))

	// The first project does not hold the port either.
	second := writeCheckout(t, m, "second", checkoutManifest)
	second.start()
	writeFile(t, second.dir, "slimfaas.local.yaml", withListen("981"))
	wantCLI(t, second.Up, "up --reload", 0, warning+"-2")

	third := newCheckout(t, m, writeApp(t, "site", map[string]string{"index.html": "x"}))
	wantCLI(t, third.Up, "up -d --port 982", 1, "needs privileges: choose another one with --port")
}
