package integration

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// CLI runs bin/slimfaas in the directory where a stack was started. No environment variable points to the
// stack, so the command has to discover it.
type CLI struct {
	t   *testing.T
	dir string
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

// run runs a command line, checks its exit status, and checks that stdout or stderr contains wantOutput. It
// returns stdout.
func (c CLI) run(line string, status int, wantOutput string) string {
	c.t.Helper()
	command := exec.CommandContext(c.t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), strings.Fields(line)...)
	command.Dir = c.dir
	var out, stderr bytes.Buffer
	command.Stdout, command.Stderr = &out, &stderr
	_ = command.Run() // the exit code is checked below
	if got := command.ProcessState.ExitCode(); got != status || !strings.Contains(out.String()+stderr.String(), wantOutput) {
		c.t.Errorf("slimfaas %s: %d instead of %d, or nothing about %q:\n%s%s", line, got, status, wantOutput, out.String(), stderr.String())
	}
	return strings.TrimSpace(out.String())
}

// testCLICommands runs each slimfaas command against a stack that has the function "library" and the job
// "hello".
func testCLICommands(t *testing.T, c *cluster.Cluster) {
	cli := NewCLI(t, c)
	cli.run("ls", 0, "library")
	cli.run("wake library", 0, "library wakes")
	cli.run("call library /hello/you", 0, "Hello you")
	cli.run("explain library", 0, "library is awake: ")
	cli.run("scale library 2 --for 5s", 0, "library gets 2 replicas for 5s")
	cli.run("scale library 1000000", 1, "is possible for library")
	cli.run("publish nothing", 1, "nobody subscribes")

	id := cli.run("call library /hello/later --async", 0, "")
	cli.run("calls "+id+" --wait", 0, "Succeeded")
	cli.run("calls library", 0, "No call waits or runs.")
	dead := cli.run("call library /status/400 --async", 0, "")
	cli.run("calls "+dead+" --wait", 0, "Dead")
	cli.run("dead-letters list", 0, dead)
	cli.run("dead-letters redrive library", 0, "1 dead letter of library will be delivered again")
	cli.run("calls "+dead+" --wait", 0, "Dead")
	cli.run("dead-letters purge library "+dead, 0, "1 dead letter of library forgotten")
	cli.run("dead-letters list library", 0, "There are no dead letters.")

	cli.run("jobs", 0, "hello")
	cli.run("run hello to you --wait", 0, "hello to you from here")
	cli.run("run fails --wait", 1, "has failed with exit code 3")
	cli.run("run hello to me --logs", 0, "hello to me from here")
	cli.run("jobs hello", 0, "Succeeded")
	cli.run("explain job/hello", 0, "hello: nobody has asked for a run")
	cli.run("logs hello", 0, "hello to me from here")
	cli.run("logs library --tail 5", 0, "started, pid")

	cli.run("cluster", 0, "queue-0")
	cli.run("logs queue", 0, "starting")
	cli.run("local status", 0, "fn-library-0")
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(readme), "\n## Look after it\n")
	section, _, _ = strings.Cut(section, "\n## ")
	lines := regexp.MustCompile(`(?m)^    bin/slimfaas (.*)$`).FindAllStringSubmatch(section, -1)
	if len(lines) < 6 {
		t.Errorf("README.md shows %d lines", len(lines))
	}
	for _, line := range lines {
		cli.run(regexp.MustCompile(`fibonacci\d`).ReplaceAllString(line[1], "library"), 0, "")
	}
	cli.run("explain nobody", 1, "there is no function \"nobody\" here; `slimfaas ls` lists them")
}
