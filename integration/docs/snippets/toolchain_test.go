package snippets

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// requiredGo returns the version of Go that go.work names.
func requiredGo(t *testing.T) string {
	t.Helper()
	workspace, err := os.ReadFile(filepath.Join(repositoryRoot, "go.work"))
	harness.Must(t, err)
	return string(regexp.MustCompile(`(?m)^go (\S+)$`).FindSubmatch(workspace)[1])
}

// runMakeWithFailingGo runs a target with a shell script in place of the go command, and returns its output.
func runMakeWithFailingGo(t *testing.T, script, target string, environ ...string) string {
	t.Helper()
	dir := t.TempDir()
	harness.Must(t, os.WriteFile(filepath.Join(dir, "go"), []byte("#!/bin/sh\n"+script+"\n"), 0o700))
	process := exec.CommandContext(t.Context(), "make", target)
	process.Dir = repositoryRoot
	process.Env = append(environ, "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	output, err := process.CombinedOutput()
	if err == nil {
		t.Fatalf("make %s succeeded, want a failure:\n%s", target, output)
	}
	return string(output)
}

func TestMakeSaysWhichGoItNeeds(t *testing.T) {
	want := "needs Go " + requiredGo(t) + " or newer"
	for name, script := range map[string]string{
		"no Go":                         "exit 127",
		"a Go that cannot read go.work": "seq 40 >&2; exit 2",
	} {
		output := runMakeWithFailingGo(t, script, "install")
		const maxLines = 3 // with that of make itself
		if !strings.Contains(output, want) || strings.Count(output, "\n") > maxLines {
			t.Errorf("%s: make install printed this, want %q in at most %d lines:\n%s", name, want, maxLines, output)
		}
	}
}

func TestOnlyAReleasePinsItsToolchain(t *testing.T) {
	const script = `echo "toolchain: $GOTOOLCHAIN." >&2; exit 1`
	for _, c := range []struct{ setting, target, want string }{
		{"local", "build", "local"},
		{"auto", "build", "auto"},
		{"go1.100.0", "build", "go1.100.0"},
		{"go1.100.0", "release", "go" + requiredGo(t)},
	} {
		output := runMakeWithFailingGo(t, script, c.target, "GOTOOLCHAIN="+c.setting)
		if !strings.Contains(output, "toolchain: "+c.want+".") {
			t.Errorf("GOTOOLCHAIN=%s make %s printed %q, want the toolchain %s", c.setting, c.target, output, c.want)
		}
	}
}
