package transparency

import (
	"bytes"
	"context"
	"net"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/child"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// runProgram returns the output of a program, which must succeed within some minutes more than planned.
func runProgram(t *testing.T, planned time.Duration, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), planned+5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.SysProcAttr = child.Attr(syscall.SIGKILL)
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("command %.500s failed: %v\n%.3000s", cmd, err, output)
	}
	return string(output)
}

// startProcess runs a program, with its children, until stop is called or the test ends.
func startProcess(t *testing.T, name string, args ...string) (stop func()) {
	cmd := exec.Command(name, args...)
	cmd.SysProcAttr = child.GroupAttr(syscall.SIGKILL)
	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output
	cmd.WaitDelay = time.Second
	harness.Must(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s printed:\n%.3000s", name, &output)
		}
	})
	t.Cleanup(stop)
	return stop
}

// startChromium shows a page until stop is called. The example domains lead to this machine, and no other name
// resolves.
func startChromium(t *testing.T, url string) (stop func()) {
	return startProcess(t, "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run",
		"--no-proxy-server", "--disable-background-networking", "--disable-component-update", "--disable-sync",
		"--ignore-certificate-errors", "--user-data-dir="+t.TempDir(),
		"--host-resolver-rules=MAP *.example.com 127.0.0.1, MAP *.example.org 127.0.0.1, MAP * ~NOTFOUND, "+
			"EXCLUDE 127.0.0.1, EXCLUDE localhost",
		"--remote-debugging-port=0", // keeps Chromium running after the page has loaded
		url)
}

func awaitListener(t *testing.T, name, address string) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, name+" accepts connections", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
}
