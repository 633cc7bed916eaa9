package apps

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// requirePrograms skips the test unless the programs are installed. Each is given as "name", or as
// "name=package" if its Debian package has another name.
func requirePrograms(t *testing.T, programs ...string) {
	t.Helper()
	var missing []string
	for _, p := range programs {
		name, pkg, hasPackage := strings.Cut(p, "=")
		if !hasPackage {
			pkg = name
		}
		if _, err := exec.LookPath(name); err != nil {
			missing = append(missing, pkg)
		}
	}
	if len(missing) > 0 {
		t.Skipf("not installed: apt-get install --no-install-recommends %s", strings.Join(missing, " "))
	}
}

// requireLocalhostSubdomains skips the test unless the system resolver resolves *.localhost. Browsers and
// curl do so by themselves, but other clients do not.
func requireLocalhostSubdomains(t *testing.T) {
	t.Helper()
	requirePrograms(t, "getent=libc-bin")
	if err := exec.CommandContext(t.Context(), "getent", "ahosts", "any.localhost").Run(); err != nil {
		t.Skip("any.localhost is not found: apt-get install libnss-myhostname")
	}
}

// copyExample copies a directory of docs/examples to a temporary directory and returns its path.
func copyExample(t *testing.T, name string) string {
	t.Helper()
	//nolint:usetesting // t.TempDir is long, and a unix socket's path has at most 107 bytes
	dir, err := os.MkdirTemp("", "slimfaas-app-")
	if err != nil {
		t.Fatalf("creating a directory for %s: %v", name, err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil { // servers started by root read it as another user
		t.Fatal(err)
	}
	examples := "../../../docs/examples"
	gitignore, err := os.ReadFile(filepath.Join(examples, ".gitignore")) // skip files left by running the example
	if err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir(filepath.Join(examples, name))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if slices.ContainsFunc(strings.Fields(string(gitignore)), func(pattern string) bool {
			matched, _ := filepath.Match(pattern, file.Name())
			return matched
		}) {
			continue
		}
		runCommand(t, dir, "cp", "-R", filepath.Join(absPath(t, examples), name, file.Name()), ".")
	}
	return dir
}

func absPath(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// fileExists reports whether path exists.
func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// runCommand runs a command in dir and returns its output. It fails the test if the command fails.
func runCommand(t *testing.T, dir string, command ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "HOME="+dir) // ignore the user's own configuration
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("command %s failed: %v\n%s", strings.Join(command, " "), err, out)
	}
	return string(out)
}

// goInstall builds a program from the Go module proxy and adds it to PATH for this test, unless it is already
// there. It skips the test if the build fails, as it does without a network.
func goInstall(t *testing.T, module string) {
	t.Helper()
	path, _, _ := strings.Cut(module, "@")
	if _, err := exec.LookPath(filepath.Base(path)); err == nil {
		return
	}
	bin := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "go", "install", module)
	cmd.Env = append(os.Environ(), "GOBIN="+bin, "GOTOOLCHAIN=auto")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Skipf("go install %s: %v\n%s", module, err, out)
	}
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
}

// exampleApp is an example application behind a running stack.
type exampleApp struct {
	*cluster.Cluster
	t    *testing.T
	port string
}

// startExample runs a stack with the example's manifest. It changes only the ports and the idle timeouts,
// which are a minute or more in the examples.
func startExample(t *testing.T, dir string, idleSeconds map[string]int) *exampleApp {
	t.Helper()
	var overlay strings.Builder
	for function, seconds := range idleSeconds {
		fmt.Fprintf(&overlay, "  %s: {annotations: {SlimFaas/IdleTimeout: \"%d\"}}\n",
			function, seconds)
	}
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Before:    []string{filepath.Join(dir, "slimfaas.local.yaml")},
		Functions: overlay.String(),
	})
	u, err := url.Parse(c.URL(0))
	if err != nil {
		t.Fatal(err)
	}
	return &exampleApp{c, t, u.Port()}
}

// waitUntilAsleep waits until none of the functions has a replica.
func (a *exampleApp) waitUntilAsleep(functions ...string) {
	a.t.Helper()
	a.Eventually(90*time.Second, strings.Join(functions, " and ")+" sleep", func() error {
		for _, function := range functions {
			if n := a.Replicas(function); n > 0 {
				return fmt.Errorf("%s has %d replicas", function, n)
			}
		}
		return nil
	})
}

// urlFor returns a URL for the stack's public port under the given host name.
func (a *exampleApp) urlFor(host, path string) string { return "http://" + host + ":" + a.port + path }

// loopbackTransport dials loopback for every host name, because Go's resolver does not use libnss-myhostname.
var loopbackTransport = &http.Transport{DialContext: func(
	ctx context.Context, network, address string,
) (net.Conn, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return (&net.Dialer{}).DialContext(ctx, network, net.JoinHostPort("127.0.0.1", port))
}}

// expectContains fails the test unless text contains every string in want.
func expectContains(t *testing.T, description, text string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(text, w) {
			t.Errorf("%s lacks %q:\n%s", description, w, text)
		}
	}
}

func writeFile(t *testing.T, dir, name string, content []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// expectFileContent fails the test unless the file's content is want.
func expectFileContent(t *testing.T, dir, name string, want []byte) {
	t.Helper()
	got, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes, want the %d that were stored", name, len(got), len(want))
	}
}
