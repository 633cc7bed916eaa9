package harness

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// RunEdgeClient runs a client command of bin/edge against url, with an optional API key, and returns its
// output.
func RunEdgeClient(t *testing.T, url, key string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(cluster.Bin(), "edge"), args...)
	cmd.Env = append(os.Environ(), "SLIMFAAS_URL="+url, "SLIMFAAS_API_KEY="+key)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// RunEdgeCommand runs bin/edge with only the given environment.
func RunEdgeCommand(t *testing.T, env []string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "edge"), args...)
	cmd.Env = append([]string{}, env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// CLI runs bin/slimfaas in the directory where a stack was started. No environment variable points to the
// stack, so the command has to discover it.
type CLI struct {
	t   *testing.T
	Dir string
}

// NewCLI returns a CLI whose working directory contains the cluster's state under .slimfaas, as after `make
// run`.
func NewCLI(t *testing.T, c *cluster.Cluster) CLI {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, ".slimfaas"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(c.State, filepath.Join(dir, ".slimfaas", "mine")); err != nil {
		t.Fatal(err)
	}
	return CLI{t, dir}
}

// Run runs a command line, checks its exit status, and checks that stdout or stderr contains wantOutput. It
// returns stdout.
func (c CLI) Run(line string, status int, wantOutput string) string {
	c.t.Helper()
	command := exec.CommandContext(c.t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), strings.Fields(line)...)
	command.Dir = c.Dir
	var out, stderr bytes.Buffer
	command.Stdout, command.Stderr = &out, &stderr
	_ = command.Run() // the exit code is checked below
	if got := command.ProcessState.ExitCode(); got != status ||
		!strings.Contains(out.String()+stderr.String(), wantOutput) {
		c.t.Errorf("slimfaas %s: %d instead of %d, or nothing about %q:\n%s%s",
			line, got, status, wantOutput, out.String(), stderr.String())
	}
	return strings.TrimSpace(out.String())
}
