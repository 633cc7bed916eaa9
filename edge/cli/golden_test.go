package cli_test

import (
	"net/http"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The responses in testdata/problems were recorded from `slimfaas up` with one problem in each function: a
// dead letter (api), a crash loop (billing), an open stream (chat), a misspelt annotation (search) and a wrong
// port (web).
func TestListAndExplainMatchGoldenFiles(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		address := cli.StartServer(t, func(w http.ResponseWriter, r *http.Request) {
			file := "overview.json"
			if r.URL.Path != "/" {
				file = "explain-" + path.Base(r.URL.Path) + ".json"
			}
			http.ServeFile(w, r, filepath.Join("testdata", "problems", file))
		})
		for _, line := range []string{
			"ls", "ls search", "explain api", "explain billing", "explain chat", "explain search", "explain web",
		} {
			status, out, err := runCommand(t, address, strings.Fields(line)...)
			if status != 0 || err != "" {
				t.Fatalf("slimfaas %s: status %d: %s", line, status, err)
			}
			testkit.CompareOutput(t, filepath.Join("testdata", "problems", strings.ReplaceAll(line, " ", "-")+".golden"), out)
		}
	})
}
