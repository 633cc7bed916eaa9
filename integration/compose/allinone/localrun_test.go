//go:build compose

package allinone

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/laptop"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The command of a function under `slimfaas up` is `docker run`, and its container does not end with the client.
func TestLocalFunctionTakesItsContainerAlong(t *testing.T) {
	t.Setenv("PATH", cluster.Bin()+string(filepath.ListSeparator)+os.Getenv("PATH"))
	startContainer(t, "bystander", "-p", "127.0.0.1:32081:8080", demoImage)
	for name, c := range map[string]struct{ option, signal string }{
		"the container ignores the signal": {"--sig-proxy=true", "SIGWINCH"},
		"the signal is not passed on":      {"--sig-proxy=false", "SIGTERM"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			manifest := fmt.Sprintf(`
functions:
  model:
    command: %s run --rm --name model --pull never %s -p 127.0.0.1:{port}:8080 %s
    shutdown: {signal: %s}
`, cmp.Or(os.Getenv("ENGINE"), "docker"), c.option, demoImage, c.signal)
			if err := os.WriteFile(filepath.Join(dir, "slimfaas.local.yaml"), []byte(manifest), 0o600); err != nil {
				t.Fatal(err)
			}
			up := laptop.Machine{}.Up(t, dir)
			up.Get("/hello/you", "you")
			up.Sleep()
			up.Get("/hello/you", "you")
			up.CtrlC()
			if left := docker(t, "ps", "--all", "--quiet", "--filter", "name=^model$"); left != "" {
				t.Errorf("containers of the stopped function = %s, want none:\n%s", left, up.Output())
			}
			if output := up.Output(); strings.Contains(output, "is down") || strings.Contains(output, "SIGKILL") {
				t.Errorf("output = %s\nwant the second start to wait for the container's stop, and no SIGKILL", output)
			}
			if state := containerState(t, "bystander"); state != "running" {
				t.Errorf("state of another container = %s, want running", state)
			}
		})
	}
}

// Docker accepts connections at once, and holds them while the container's network comes up.
func TestLocalContainerGetsNoCallBeforeItListens(t *testing.T) {
	testkit.SkipIfShort(t) // it waits for several cold starts of a slow container
	t.Setenv("PATH", cluster.Bin()+string(filepath.ListSeparator)+os.Getenv("PATH"))
	dir := t.TempDir()
	manifest := fmt.Sprintf(`
functions:
  model:
    command: %s run --rm --pull never -e START_DELAY_MS=3000 -p 127.0.0.1:{port}:8080 %s
    health: {tcp: true}
`, cmp.Or(os.Getenv("ENGINE"), "docker"), demoImage)
	if err := os.WriteFile(filepath.Join(dir, "slimfaas.local.yaml"), []byte(manifest), 0o600); err != nil {
		t.Fatal(err)
	}
	up := laptop.Machine{}.Up(t, dir)
	for range 3 {
		up.Get("/hello/you", "you")
		up.Sleep()
	}
	up.CtrlC()
}
