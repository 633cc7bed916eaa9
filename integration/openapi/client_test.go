package openapi

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestGeneratedClientReadsAsyncResult validates the document against the official JSON Schema of OpenAPI 3.1,
// generates a TypeScript client from it, and runs a type-checked program that uses the client.
func TestGeneratedClientReadsAsyncResult(t *testing.T) {
	if os.Getenv("SLIMFAAS_FULL") == "" && os.Getenv("CI") != "true" {
		t.Skip("installs a client generator from npm: set SLIMFAAS_FULL=1")
	}
	document, err := filepath.Abs(documentPath)
	harness.Must(t, err)
	dir := t.TempDir()
	harness.Must(t, os.CopyFS(dir, os.DirFS("testdata/client")))
	run := func(name string, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("command %s %s failed: %v\n%s", name, strings.Join(args, " "), err, out)
		}
		return strings.TrimSpace(string(out))
	}
	run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund", "--ignore-scripts")
	if out := run("node_modules/.bin/validate-api", document); !strings.Contains(out, `"valid": true`) {
		t.Errorf("the document does not match the schema of OpenAPI 3.1: %s", out)
	}
	run("node_modules/.bin/openapi-typescript", document, "--output", "api.d.ts")
	run("node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022", "call.ts")

	c := startCluster(t)
	var syncResponse []byte
	c.Eventually(timeout, "the function responds", func() error {
		status, body, err := c.Get(0, "/function/shop/health")
		syncResponse = body
		return harness.CheckStatus(status, 200, body, err)
	})
	want := "Succeeded 200 " + strings.TrimSpace(string(syncResponse))
	if got := run("node", "call.js", c.URL(0)); got != want {
		t.Errorf("the client printed %q, want %q", got, want)
	}
}
