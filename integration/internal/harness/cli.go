package harness

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// RunEdgeClient runs bin/edge, the SlimFaas proxy's binary, as a command-line client. args is a subcommand,
// such as `workers list`, that calls the running proxy at url. apiKey may be empty. It returns the command's
// output.
func RunEdgeClient(t *testing.T, url, apiKey string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Deadline)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(cluster.Bin(), "edge"), args...)
	cmd.Env = append(os.Environ(), "SLIMFAAS_URL="+url, "SLIMFAAS_API_KEY="+apiKey)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// RunEdgeCommand runs bin/edge with env as its entire environment, and returns its output. Unlike
// RunEdgeClient, it passes no address of a running proxy.
func RunEdgeCommand(t *testing.T, env []string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "edge"), args...)
	cmd.Env = append([]string{}, env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// CLI runs bin/slimfaas in the directory where a stack was started. No environment variable points to the stack, so the
// command has to discover it.
type CLI struct {
	t   *testing.T
	Dir string
}

// NewCLI returns a CLI whose working directory links to the cluster's state directory under .slimfaas, which
// is where `make run` puts it.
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
func (c CLI) Run(commandLine string, wantExitCode int, wantOutput string) string {
	c.t.Helper()
	command := exec.CommandContext(c.t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), strings.Fields(commandLine)...)
	command.Dir = c.Dir
	var stdout, stderr bytes.Buffer
	command.Stdout = &stdout
	command.Stderr = &stderr
	_ = command.Run() // the exit code is checked below
	if exitCode := command.ProcessState.ExitCode(); exitCode != wantExitCode ||
		!strings.Contains(stdout.String()+stderr.String(), wantOutput) {
		c.t.Errorf("slimfaas %s: %d instead of %d, or nothing about %q:\n%s%s",
			commandLine, exitCode, wantExitCode, wantOutput, stdout.String(), stderr.String())
	}
	return strings.TrimSpace(stdout.String())
}
