package upgrade

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/testnet"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestProjectsKeepNamesURLsAndCalls(t *testing.T) {
	baseBinDir := requireBaseBinDir(t)
	testnet.OccupyDefaultPorts(t)
	root := t.TempDir()
	run := func(binDir, project string, args ...string) string {
		t.Helper()
		cmd := projectCommand(t, root, binDir, project, args...)
		output, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("command %q in the project %s failed: %v\n%s", cmd.Args, project, err, output)
		}
		return string(output)
	}
	const manifest = "functions: {api: {command: slimfaas files .}}\njobs: {seed: {command: ls}}\n"
	urlPattern := regexp.MustCompile(`http://[\w-]+\.localhost:\d+|also at \S+`)
	projects := []struct {
		dir, function, callID string
		urls                  []string
	}{{dir: "first", function: "api"}, {dir: "second", function: "api-2"}}
	for i := range projects {
		p := &projects[i]
		if err := os.Mkdir(filepath.Join(root, p.dir), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{"slimfaas.local.yaml", p.dir + ".txt"} {
			if err := os.WriteFile(filepath.Join(root, p.dir, file), []byte(manifest), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		t.Cleanup(func() { run(cluster.Bin(), p.dir, "down") })
		p.urls = urlPattern.FindAllString(run(baseBinDir, p.dir, "up", "-d"), -1)
		run(baseBinDir, p.dir, "pause", p.function)
		p.callID, _, _ = strings.Cut(run(baseBinDir, p.dir, "call", p.function, "/"+p.dir+".txt", "--async"), "\n")
	}
	want := func(project, text string, args ...string) {
		t.Helper()
		if output := run(cluster.Bin(), project, args...); !strings.Contains(output, text) {
			t.Errorf("%v in %s: %q is missing from:\n%s", args, project, text, output)
		}
	}
	for _, p := range projects { // our commands, on the stack of the base commit
		want(p.dir, p.dir+".txt", "run", "seed", "--wait")
		want("", "stopped", "down", p.dir)
	}
	for _, p := range slices.Backward(projects) {
		urls := urlPattern.FindAllString(run(cluster.Bin(), p.dir, "up", "-d"), -1)
		if len(urls) == 0 || !slices.Equal(urls, p.urls) {
			t.Errorf("%s has the URLs %q, and had %q", p.dir, urls, p.urls)
		}
		want(p.dir, p.function, "resume", "api")
		want(p.dir, "200", "calls", p.callID, "--wait")
		want(p.dir, p.dir+".txt", "run", "seed", "--wait")
		run(baseBinDir, p.dir, "call", p.function, "/"+p.dir+".txt")
	}
}

func TestTakenPortIsRefusedOnAStackOfTheBaseCommit(t *testing.T) {
	baseBinDir := requireBaseBinDir(t)
	testnet.OccupyDefaultPorts(t)
	root := t.TempDir()
	run := func(binDir, project string, wantCode int, args ...string) string {
		t.Helper()
		cmd := projectCommand(t, root, binDir, project, args...)
		output, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != wantCode {
			t.Fatalf("%v in %s: %v, want exit status %d\n%s", cmd.Args, project, cmd.ProcessState, wantCode, output)
		}
		return string(output)
	}
	declare := func(project string, port int) {
		manifest := fmt.Sprintf("functions: {api: {command: slimfaas files ., annotations: {SlimFaas/Listen: %d}}}", port)
		if err := os.MkdirAll(filepath.Join(root, project), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, project, "slimfaas.local.yaml"), []byte(manifest), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var ports []int
	for _, project := range []string{"first", "second"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ports = append(ports, listener.Addr().(*net.TCPAddr).Port)
		listener.Close()
		declare(project, ports[0])
		t.Cleanup(func() { run(cluster.Bin(), project, 0, "down") })
	}
	run(baseBinDir, "first", 0, "up", "-d")
	const holder = "is in use by the function api of "
	if output := run(cluster.Bin(), "second", 1, "up", "-d"); !strings.Contains(output, holder) {
		t.Errorf("up does not name the holder:\n%s", output)
	}
	declare("second", ports[1])
	run(cluster.Bin(), "second", 0, "up", "-d")
	run(cluster.Bin(), "second", 0, "up", "--reload") // its own port is not taken
	declare("second", ports[0])
	if output := run(cluster.Bin(), "second", 2, "up", "--reload"); !strings.Contains(output, holder) {
		t.Errorf("the reload does not name the holder:\n%s", output)
	}
}

// projectCommand returns a slimfaas command for a directory below root, which also holds the state.
func projectCommand(t *testing.T, root, binDir, project string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), testkit.Deadline)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, filepath.Join(binDir, "slimfaas"), args...)
	cmd.Dir = filepath.Join(root, project)
	cmd.Env = append(os.Environ(), "XDG_STATE_HOME="+root, "PATH="+binDir+":"+os.Getenv("PATH"))
	return cmd
}
