package laptop

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestDoctorReportsCrashedHelpersAndDaemons(t *testing.T) {
	harness.LimitedParallel(t)
	up := Machine{}.Up(t, writeApp(t, "shop", map[string]string{"slimfaas.local.yaml": `
functions:
  shop: {command: sleep 1000 &}
processes:
  styles: {command: "test -f input.css && exec sleep 1000; echo Error: no input.css; exit 3"}
  migrate: {command: "true", restartPolicy: never}
`}))
	up.awaitOutput(`shop is down: exit status 0 \(the command must stay in the foreground`)
	var report string
	isReported := func() bool {
		report, _ = up.tryCLI("doctor")
		report = strings.Join(strings.Fields(report), " ")
		return strings.Contains(report, "helper process")
	}
	// Each restart replaces the cause.
	waitUntil(waitTimeout, func() bool { return isReported() && strings.Contains(report, "no input.css") })
	wantSubstrings(t, report, "styles has crashed", "exit status 3", "no input.css", "`slimfaas logs styles`")
	if strings.Contains(report, "migrate") {
		t.Errorf("a process that has finished is reported: %s", report)
	}
	wantSubstrings(t, up.runCLI("logs", "styles"), "no input.css")
	if isFullRun() {
		writeFile(t, up.dir, "input.css", "")
		if !waitUntil(waitTimeout, func() bool { return !isReported() }) {
			t.Errorf("the repaired process is still reported: %s", report)
		}
	}
}
