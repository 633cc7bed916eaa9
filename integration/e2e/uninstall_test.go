package e2e

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestUninstallHookNeverFails(t *testing.T) {
	parallelAfterSharedCluster(t)
	for name, env := range map[string][]string{
		"no settings": nil,
		"no secrets":  {"EDGE_QUEUE_API=" + brokenQueue(t), "EDGE_SECRETS_DIR=" + t.TempDir()},
		"no queue":    {"EDGE_QUEUE_API=" + brokenQueue(t)},
	} {
		out, err := harness.RunEdgeCommand(t, env, "pre-uninstall", "--timeout", "300ms")
		if err != nil {
			t.Errorf("%s: pre-uninstall failed: %v\n%s", name, err, out)
		} else if !strings.Contains(out, "Continuing with the uninstall") {
			t.Errorf(`%s: output of pre-uninstall = %q, want "Continuing with the uninstall" in it`, name, out)
		}
	}
}

// brokenQueue returns the URL of a server that is not a queue node.
func brokenQueue(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	return server.URL
}
