// Package proxies runs locally installed reverse proxies for tests, either for comparison or in front of
// SlimFaas.
package proxies

import (
	"bytes"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/child"
)

// Find returns the path of the named program, or "" if it is not installed. It also looks in /usr/sbin, where
// Debian installs nginx and which is not in every user's PATH.
func Find(name string) string {
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if binary, err := exec.LookPath(candidate); err == nil {
			return binary
		}
	}
	return ""
}

// Start runs a program until the test ends and returns its PID. The program gets temporary XDG directories,
// and its output is logged if the test fails.
func Start(t *testing.T, binary string, args ...string) (pid int) {
	t.Helper()
	var output bytes.Buffer
	cmd := exec.Command(binary, args...)
	cmd.Stdout = &output
	cmd.Stderr = &output
	home := t.TempDir()
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+home, "XDG_DATA_HOME="+home)
	cmd.SysProcAttr = child.Attr(syscall.SIGTERM)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("output of %s: %s", binary, &output)
		}
	})
	return cmd.Process.Pid
}
