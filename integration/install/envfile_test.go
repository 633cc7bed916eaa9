package install

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/harness"
)

func TestUnreadableEnvFilesAreReported(t *testing.T) {
	harness.LimitedParallel(t)
	up := Machine{}.Up(t, writeApp(t, "shop", map[string]string{"index.html": "hello", "slimfaas.local.yaml": `
functions:
  shop: {command: exec slimfaas files ., environmentFile: shop.env}
jobs:
  report: {command: ["true"], environmentFile: report.env}
processes:
  worker: {command: exec sleep 1000, environmentFile: worker.env}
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
		}
	}
	expectAll(true)

	for _, file := range []string{"shop.env", "report.env", "worker.env"} {
		writeFile(t, up.dir, file, "A=1\n")
	}
	up.Sleep()
	up.Get("/", "hello")
	up.runCLI("run", "report", "--wait")
	up.runCLI("restart", "worker")
	expectAll(false)
}
