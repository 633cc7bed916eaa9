package laptop

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestProgramsDoNotStartWithoutTheirEnvFiles(t *testing.T) {
	harness.LimitedParallel(t)
	up := Machine{}.Up(t, writeApp(t, "shop", map[string]string{"index.html": "hello", "slimfaas.local.yaml": `
functions:
  site: {command: exec slimfaas files .}
  shop: {command: echo shop $A >>events.log; exec slimfaas files ., environmentFile: shop.env}
jobs:
  report: {command: echo report $A >>events.log, environmentFile: report.env, backoffLimit: 0}
processes:
  worker: {command: echo worker $A >>events.log; exec sleep 1000, environmentFile: worker.env}
`}))
	expect := func(command, file string, isReported bool) {
		t.Helper()
		var output string
		if !waitUntil(waitTimeout, func() bool {
			output, _ = up.tryCLI(strings.Fields(command)...)
			return strings.Contains(strings.Join(strings.Fields(output), " "), file+" cannot be read") == isReported
		}) {
			t.Errorf("%s printed the following, want it to report %s: %t\n%s", command, file, isReported, output)
		}
	}
	expectAll := func(isReported bool) {
		t.Helper()
		expect("explain shop", "shop.env", isReported)
		expect("explain job/report", "report.env", isReported)
		for _, file := range []string{"shop.env", "report.env", "worker.env"} {
			expect("doctor", file, isReported)
			expect("validate", file, isReported)
		}
	}
	expectAll(true)
	wantCLI(t, up, "validate", 2)
	up.Get("/", "hello")
	up.awaitOutput("shop is down: its environmentFile")
	if output, code := up.tryCLI("run", "report", "--wait"); code == 0 || !strings.Contains(output, "report.env") {
		t.Errorf("the run exited with %d and printed %q, want a failure that names report.env", code, output)
	}
	if events, err := os.ReadFile(filepath.Join(up.dir, "events.log")); err == nil {
		t.Fatalf("these ran without their files: %s", events)
	}

	for _, file := range []string{"shop.env", "report.env", "worker.env"} {
		writeFile(t, up.dir, file, "A=1\n")
	}
	up.runCLI("restart", "shop")
	up.runCLI("run", "report", "--wait")
	for _, name := range []string{"shop", "report", "worker"} {
		up.awaitEvent(name+" 1", 1)
	}
	up.runCLI("restart", "worker") // which clears its last failure
	expectAll(false)
}
