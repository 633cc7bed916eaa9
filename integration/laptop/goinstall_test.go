package laptop

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const repoPath = "github.com/slimfaas/slimfaas"

// TestGoInstall checks that `go install` of the newest commit yields a complete installation from any git
// server, here a local directory. `go install` ignores go.work, so the test first runs `make pins`, which
// pins the versions of this repository's other modules in go.mod.
func TestGoInstall(t *testing.T) {
	if os.Getenv("SLIMFAAS_FULL") == "" {
		t.Skip("it compiles the product once more; make e2e-install runs it")
	}
	for _, program := range []string{"go", "git"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("there is no program %s", program)
		}
	}
	if out, err := exec.CommandContext(t.Context(), "git", "rev-parse", "--is-shallow-repository").Output(); err != nil ||
		strings.TrimSpace(string(out)) != "false" {
		t.Skip("go install needs a git clone with full history")
	}
	cloneDir := filepath.Join(t.TempDir(), "clone")
	commit := strings.TrimSpace(runShell(t,
		`git clone --quiet ../.. "$1" && cd "$1" && git checkout --quiet -B tested && make --no-print-directory pins >&2 &&
		git -c user.name=test -c user.email=test@localhost commit --quiet --all --allow-empty --message pins && git rev-parse HEAD`, cloneDir))
	commit = commit[strings.LastIndexByte(commit, '\n')+1:]
	binDir := t.TempDir()
	install := exec.CommandContext(t.Context(), "go", "install", repoPath+"/deploy/slimfaas@"+commit)
	install.Dir = t.TempDir() // outside of the workspace
	install.Env = append(os.Environ(), "GOBIN="+binDir, "GOPRIVATE="+repoPath, "GOFLAGS=-trimpath", "CGO_ENABLED=0",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+cloneDir+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+repoPath)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("go install: %v\n%s", err, out)
	}
	if version := runShell(t, `"$1" --version`, filepath.Join(binDir, "slimfaas")); !strings.Contains(version,
		commit[:12]) {
		t.Errorf("it calls itself %q, and not by its commit %s", version, commit)
	}
	localCommand := localCommands(t)
	RunSmokeTest(t, Machine{Command: func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
		cmd := localCommand(ctx, dir, append([]string{filepath.Join(binDir, argv[0])}, argv[1:]...)...)
		cmd.Env = append(cmd.Env, "PATH="+binDir+":/usr/bin:/bin")
		return cmd
	}}, writeApp(t, "my-site", map[string]string{"index.html": "<h1>Hello"}), "<h1>Hello")
}
