//go:build compose

package allinone

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestUpBuildsFromSource checks that a user who has only Docker can clone the repository and run `docker
// compose up`. The golang image cannot be pulled everywhere, so if it is missing the test builds a substitute
// from the local toolchain and module cache.
func TestUpBuildsFromSource(t *testing.T) {
	testkit.SkipIfShort(t)
	if os.Getenv("SLIMFAAS_FULL") == "" {
		t.Skip("it compiles everything again: make e2e-compose-full")
	}
	const golangImage = "golang:1.27"
	if docker(t, "images", "-q", golangImage) == "" {
		runWithoutTimeout(t, "", "../golang.sh", golangImage)
		t.Cleanup(func() { docker(t, "rmi", golangImage) })
	}
	dir := filepath.Join(t.TempDir(), "slimfaas")
	repoRoot, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	runWithoutTimeout(t, "", "git", "clone", "-q", "--depth", "1", "file://"+repoRoot, dir)

	t.Setenv("SLIMFAAS_TAG", "source")
	t.Setenv("DOCKER_SOCKET_PATH", engineSocket())
	composeArgv := append(strings.Fields(os.Getenv("COMPOSE")), "-p", "source-e2e")
	t.Cleanup(func() {
		runWithoutTimeout(t, dir, append(composeArgv, "down", "-v")...)
		docker(t, append([]string{"rmi"}, strings.Fields(docker(t, "images", "--format", "{{.Repository}}:{{.Tag}}",
			"--filter", "reference=slimfaas/*:source"))...)...)
	})
	startedAt := time.Now()
	runWithoutTimeout(t, dir, append(composeArgv, "up", "-d")...)
	t.Logf("figure up from source: %s", time.Since(startedAt).Round(time.Second))
	eventually(t, "a function responds", helloCheck(t, "fibonacci1"))

	// Compose does not build the all-in-one image, but its build stages are now cached.
	runWithoutTimeout(t, dir, "docker", "build", "-q", "-f", "deploy/Dockerfile", "--target", "slimfaas", "-t",
		"slimfaas/slimfaas:source", ".")
	if out := docker(t, "run", "--rm", "slimfaas/slimfaas:source", "version"); !strings.HasPrefix(out, "slimfaas ") {
		t.Errorf(`output of version = %q, want the prefix "slimfaas "`, out)
	}
}

// runWithoutTimeout runs a command in dir and fails the test if the command fails.
func runWithoutTimeout(t *testing.T, dir string, argv ...string) {
	t.Helper()
	command := exec.Command(argv[0], argv[1:]...)
	command.Dir = dir
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("command %s failed: %v\n%s", strings.Join(argv, " "), err, out[max(0, len(out)-4000):])
	}
}
