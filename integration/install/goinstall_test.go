package install

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const repoPath = "github.com/slimfaas/slimfaas"

// TestGoInstall checks that after `make pins`, `go install` of the newest commit yields a complete
// installation from any git server. Here the server is a local directory.
func TestGoInstall(t *testing.T) {
	for _, needed := range []string{"go", "git"} {
		if _, err := exec.LookPath(needed); err != nil {
			t.Skipf("there is no program %s", needed)
		}
	}
	if out, err := exec.CommandContext(t.Context(), "git", "rev-parse", "--is-shallow-repository").Output(); err != nil ||
		strings.TrimSpace(string(out)) != "false" {
		t.Skip("go install needs a git clone with full history")
	}
	clone := filepath.Join(t.TempDir(), "clone")
	commit := strings.TrimSpace(runShell(t,
		`git clone --quiet ../.. "$1" && cd "$1" && git checkout --quiet -B tested && make --no-print-directory pins >&2 &&
		git -c user.name=test -c user.email=test@localhost commit --quiet --all --allow-empty --message pins && git rev-parse HEAD`, clone))
	commit = commit[strings.LastIndexByte(commit, '\n')+1:]
	bin := t.TempDir()
	install := exec.CommandContext(t.Context(), "go", "install", repoPath+"/deploy/slimfaas@"+commit)
	install.Dir = t.TempDir() // outside of the workspace
	install.Env = append(os.Environ(), "GOBIN="+bin, "GOPRIVATE="+repoPath, "GOFLAGS=-trimpath", "CGO_ENABLED=0",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+clone+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+repoPath)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("go install: %v\n%s", err, out)
	}
	if version := runShell(t, `"$1" --version`, filepath.Join(bin, "slimfaas")); !strings.Contains(version, commit[:12]) {
		t.Errorf("it calls itself %q, and not by its commit %s", version, commit)
	}
	command := localCommands(t)
	RunSmokeTest(t, Machine{Command: func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
		cmd := command(ctx, dir, append([]string{filepath.Join(bin, argv[0])}, argv[1:]...)...)
		cmd.Env = append(cmd.Env, "PATH="+bin+":/usr/bin:/bin")
		return cmd
	}}, writeApp(t, "my-site", map[string]string{"index.html": "<h1>Hello"}), "<h1>Hello")
}
