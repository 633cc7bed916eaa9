package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// NewPostgres creates a database, and returns the shell command that serves it.
func NewPostgres(t *testing.T) string {
	t.Helper()
	initdb := "initdb"
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(found) > 0 { // Debian has it outside PATH
		initdb = found[len(found)-1]
	}
	if _, err := exec.LookPath(initdb); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal("PostgreSQL is not installed")
		}
		t.Skip("PostgreSQL is not installed")
	}
	//nolint:usetesting // another user must reach the directory
	dir, err := os.MkdirTemp("", "postgres-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	runAsPrefix := ""
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		runAsPrefix = fmt.Sprintf("setpriv --reuid=%d --regid=%d --clear-groups ", nobody, nobody)
		if err := os.Chown(dir, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c",
		runAsPrefix+initdb+" --no-sync --locale=C -A trust -U postgres -D "+dir)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	return runAsPrefix + filepath.Join(filepath.Dir(initdb), "postgres") + " -D " + dir + " -k " + dir
}
