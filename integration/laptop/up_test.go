package laptop

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestMain puts the built slimfaas into PATH, as an installation does.
func TestMain(m *testing.M) {
	if err := os.Setenv("PATH", cluster.Bin()+string(filepath.ListSeparator)+os.Getenv("PATH")); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// writeApp writes an application's files into a new directory with the given name, and returns its path.
func writeApp(t *testing.T, name string, files map[string]string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	if err := os.Mkdir(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestBasicWorkflow serves a static site, so it needs no program other than slimfaas.
func TestBasicWorkflow(t *testing.T) {
	harness.LimitedParallel(t)
	if _, err := exec.LookPath("slimfaas"); err != nil {
		t.Fatalf("run `make build` first: %v", err)
	}
	RunSmokeTest(t, Machine{}, writeApp(t, "my-site", map[string]string{"index.html": "<h1>Hello"}), "<h1>Hello")
}
