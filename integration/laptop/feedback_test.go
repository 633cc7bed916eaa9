package laptop

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestDeveloperSeesErrorsAndUsableAddresses(t *testing.T) {
	harness.LimitedParallel(t)
	// Like a file watcher, typo.sh outlives the error.
	up := Machine{}.Up(t, writeApp(t, "shop", map[string]string{
		"src/typo.sh": "echo 'SyntaxError: <b>'; exec sleep 600",
		"slimfaas.local.yaml": `functions:
  held: {command: sh src/typo.sh}
  page: {command: sh src/typo.sh, annotations: {SlimFaas/WaitingPage: "true"}}
  site: {command: slimfaas files ., health: {none: true}, annotations: {SlimFaas/ReplicasMin: "1"}}
  worker: {command: sleep 600, health: {none: true}, watch: false}
`}))
	for name, title := range map[string]string{"held": "No replica ready", "page": "is waking up"} {
		browse := func(site string) string {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
				strings.Replace(up.URL, up.Name, name, 1), nil)
			harness.Must(t, err)
			request.Header = http.Header{"Accept": {"text/html"}, "Sec-Fetch-Mode": {"navigate"}, "Sec-Fetch-Site": {site}}
			if name == "held" {
				request.Header.Set("Prefer", "wait=0")
			}
			response, err := Client.Do(request)
			harness.Must(t, err)
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			harness.Must(t, err)
			return string(body)
		}
		wantSubstrings(t, browse("none"), title, `href="`+up.dashboardURL()+"/#f="+name)
		if !waitUntil(waitTimeout, func() bool { return strings.Contains(up.runCLI("logs", name), "SyntaxError") }) {
			t.Fatalf("%s printed no error", name)
		}
		for _, site := range []string{"none", "cross-site"} {
			if body := browse(site); strings.Contains(body, "SyntaxError") {
				t.Errorf("the public port quotes the output of %s:\n%s", name, body)
			}
		}
	}
	up.awaitOutput("edits to held, page as you save, use `slimfaas up --watch`")
	up.awaitOutput(`worker starts with .* without calls\n`)
	up.awaitOutput(`site is at http://site\.localhost`)
	up.awaitOutput(`\| serving /`)
	below := &Up{t: t, machine: up.machine, dir: filepath.Join(up.dir, "src")}
	wantSubstrings(t, below.runCLI("validate"), "with 4 functions")
}
