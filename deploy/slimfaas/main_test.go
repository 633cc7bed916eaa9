package main

import (
	"bytes"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestMain(m *testing.M) {
	portProbeTimeout = testkit.Deadline
	os.Exit(m.Run())
}

// runCLI runs a command line. If address is not nil, the CLI looks for an edge at its port, as it would at a default
// port. It first tries a port on which nothing listens.
func runCLI(t *testing.T, address net.Addr, args ...string) (status int, out, errOutput string) {
	t.Helper()
	var ports []int
	if address != nil {
		closedPort := netip.MustParseAddrPort(testkit.FreeAddresses(t, 1)[0]).Port()
		ports = []int{int(closedPort), address.(*net.TCPAddr).Port}
	}
	var stdout, stderr bytes.Buffer
	status = cli.Main(t.Context(), newRootCommand(nil, ports), args, program.Terminal{
		In:  strings.NewReader(""),
		Out: &stdout,
		Err: &stderr,
	})
	return status, stdout.String(), stderr.String()
}

// With no SlimFaas running, each command is run with its required arguments, with --help, with an unknown
// flag, and without arguments.
func TestEveryCommandWithoutRunningStack(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("PATH", "") // neither docker nor kubectl
	const notRunning = "SlimFaas is not running on this machine: start it with `slimfaas up`"
	for _, c := range []struct {
		args               string // a command line that has all required arguments
		wantErrWithoutArgs string // empty if it needs no arguments
		wantErr            string
		wantStatus         int
	}{
		{"ls", "", notRunning, 1},
		{"explain f", "specify a function", notRunning, 1},
		{"wake f", "specify a function", notRunning, 1},
		{"scale f 1", "specify a function and a replica count", notRunning, 1},
		{"call f", "specify a function", notRunning, 1},
		{"publish e", "missing event name", notRunning, 1},
		{"calls", "", notRunning, 1},
		{"dead-letters list", "", notRunning, 1},
		{"dead-letters redrive f", "missing function name", notRunning, 1},
		{"dead-letters purge f --all", "expected a function name", notRunning, 1},
		{"run j", "specify a job", notRunning, 1},
		{"jobs", "", notRunning, 1},
		{"cluster", "", notRunning, 1},
		{"open", "", notRunning, 1},
		{"logs f", "missing function or job name", notRunning, 1},
		{"logs edge", "missing function or job name", "and Docker is not responding", 1},
		{"local up", "", "slimfaas.local.yaml: not found in this directory", 2},
		{"local validate", "", "slimfaas.local.yaml: not found in this directory", 2},
		{"local status", "", "no local stack is running here; start one with `slimfaas up`", 1},
		{"init", "", "no web application detected", 2},
		{"sleep f", "specify a function", notRunning, 1},
		{"stop f", "specify a function", notRunning, 1},
		{"restart f", "specify a function", notRunning, 1},
		{"status", "", notRunning, 1},
		{"top", "", notRunning, 1},
		{"deploy", "", "`slimfaas up` runs the application", 1},
		{"up", "", "no web application detected", 2},
		{"-n team ls", "", "-n requires kubectl", 1},
	} {
		words := strings.Fields(c.args)
		status, out, err := runCLI(t, nil, words...)
		if status != c.wantStatus || out != "" || !strings.Contains(err, c.wantErr) || strings.Count(err, "\n") != 1 {
			t.Errorf("slimfaas %s = status %d, stdout %q, stderr %q, want status %d and only one error line with %q",
				c.args, status, out, err, c.wantStatus, c.wantErr)
		}
		// Only the command tree is needed, so it gets no environment and no ports to search.
		command, _, _ := newRootCommand(nil, nil).Find(words)
		name := strings.Fields(command.CommandPath())[1:]
		if status, out, err := runCLI(t, nil, append(name, "--help")...); status != 0 || err != "" ||
			!strings.Contains(out, "slimfaas "+strings.Join(name, " ")) {
			t.Errorf("slimfaas %v --help = status %d, stdout %q, stderr %q, want status 0 and only its usage",
				name, status, out, err)
		}
		if status, out, err := runCLI(t, nil, append(name, "--wrong")...); status != program.ExitUsage || out != "" ||
			strings.Count(err, "\n") != 1 {
			t.Errorf("slimfaas %v --wrong = status %d, stdout %q, stderr %q, want status %d and only one error line",
				name, status, out, err, program.ExitUsage)
		}
		if c.wantErrWithoutArgs == "" {
			continue
		}
		if status, out, err := runCLI(t, nil, name...); status != program.ExitUsage || out != "" ||
			!strings.Contains(err, c.wantErrWithoutArgs) || strings.Count(err, "\n") != 1 {
			t.Errorf("slimfaas %v = status %d, stdout %q, stderr %q, want status %d and only one error line with %q",
				name, status, out, err, program.ExitUsage, c.wantErrWithoutArgs)
		}
	}
	for args, wantErr := range map[string]string{
		"lss": "did you mean ls", "dead-letter": "did you mean dead-letters", "dead-letters redrve": "did you mean redrive",
		"local stauts": "did you mean status",
	} {
		if status, out, err := runCLI(t, nil, strings.Fields(args)...); status != program.ExitUsage || out != "" ||
			!strings.Contains(err, wantErr) {
			t.Errorf("slimfaas %s = status %d, stdout %q, stderr %q, want status %d and only an error with %q",
				args, status, out, err, program.ExitUsage, wantErr)
		}
	}
}

func TestVersionCommandMatchesFlag(t *testing.T) {
	t.Parallel()
	_, flagOutput, _ := runCLI(t, nil, "--version")
	if status, subcommandOutput, err := runCLI(t, nil, "version"); status != 0 || subcommandOutput == "" ||
		subcommandOutput != flagOutput {
		t.Errorf("slimfaas version: %d %q %q, and --version says %q", status, subcommandOutput, err, flagOutput)
	}
}

func TestEveryCommandHasShortHelp(t *testing.T) {
	t.Parallel()
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		if c.Short == "" {
			t.Errorf("%s does not say what it is for", c.CommandPath())
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(newRootCommand(nil, nil))
}

// A server on a default port that is not an edge must be skipped.
func TestEdgeOnDefaultPortIsFound(t *testing.T) {
	t.Chdir(t.TempDir())
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"Functions":[{"Name":"shop"}]}`))
	}))
	defer edge.Close()
	if status, out, err := runCLI(t, edge.Listener.Addr(), "ls"); status != 0 || !strings.Contains(out, "shop") {
		t.Errorf("slimfaas ls = status %d, stdout %q, stderr %q, want status 0 and shop listed", status, out, err)
	}
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("<html>"))
	}))
	defer other.Close()
	if status, out, err := runCLI(t, other.Listener.Addr(), "ls"); status != 1 ||
		!strings.Contains(err, "SlimFaas is not running") {
		t.Errorf("slimfaas ls beside another server = status %d, stdout %q, stderr %q, want status 1 and the error %q",
			status, out, err, "SlimFaas is not running")
	}
}

func TestNamespaceFlagUsesAndClosesPortForward(t *testing.T) {
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"Functions":[{"Name":"shop"}]}`))
	}))
	defer edge.Close()
	dir := t.TempDir()
	pidFile := filepath.Join(dir, "ended")
	script := "#!/bin/sh\n[ \"$2\" = team ] || { echo trying >&2; echo 'no such service' >&2; exit 1; }\n" +
		"echo $$ >" + pidFile + "\necho 'Forwarding from " + edge.Listener.Addr().String() + " -> 5001'\nexec sleep 60\n"
	if err := os.WriteFile(filepath.Join(dir, "kubectl"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if status, out, err := runCLI(t, nil, "ls", "-n", "team"); status != 0 || !strings.Contains(out, "shop") {
		t.Errorf("slimfaas ls -n team = status %d, stdout %q, stderr %q, want status 0 and shop listed",
			status, out, err)
	}
	pid, err := os.ReadFile(pidFile)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat("/proc/" + strings.TrimSpace(string(pid))); err == nil {
		t.Error("the tunnel is still open")
	}
	if status, out, err := runCLI(t, nil, "ls", "-n", "other"); status != 1 ||
		!strings.HasSuffix(err, ": no such service\n") {
		t.Errorf("slimfaas ls -n other = status %d, stdout %q, stderr %q, want status 1 and an error that ends in %q",
			status, out, err, ": no such service\n")
	}
}

// The URL is printed whether or not xdg-open exists.
func TestOpenLaunchesDashboard(t *testing.T) {
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"Functions":[]}`))
	}))
	defer edge.Close()
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	if status, out, err := runCLI(t, edge.Listener.Addr(), "open"); status != 0 || out != edge.URL+"/\n" || err != "" {
		t.Errorf("without a browser: %d %s%s", status, out, err)
	}
	openedURLPipe := filepath.Join(dir, "opened")
	if err := syscall.Mkfifo(openedURLPipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, script := range map[string]string{
		"xdg-open": "echo $1 >" + openedURLPipe,
		// This stub for kubectl prints the forwarded address and exits at once.
		"kubectl": "echo 'Forwarding from " + edge.Listener.Addr().String() + " -> 5001'",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		args       []string
		wantStatus int
		wantErr    string
	}{
		{[]string{"open"}, 0, ""},
		{[]string{"open", "-n", "team"}, 1, "Press Ctrl-C to stop.\nslimfaas open: kubectl port-forward exited"},
	} {
		status, out, stderr := runCLI(t, edge.Listener.Addr(), c.args...)
		if status != c.wantStatus {
			t.Errorf("slimfaas %v: exit status = %d, want %d; stderr: %s", c.args, status, c.wantStatus, stderr)
		}
		if want := edge.URL + "/\n"; out != want {
			t.Errorf("slimfaas %v: stdout = %q, want %q", c.args, out, want)
		}
		if !strings.Contains(stderr, c.wantErr) {
			t.Errorf("slimfaas %v: stderr = %q, want it to contain %q", c.args, stderr, c.wantErr)
		}
		if address, err := os.ReadFile(openedURLPipe); err != nil || string(address) != edge.URL+"/\n" {
			t.Errorf("%v: the browser was sent to %s, %v", c.args, address, err)
		}
	}
}

func TestLogFilesMatchWholeName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"edge-0", "fn-shop-0", "fn-shop-1", "fn-shop-front-0", "process-web"} {
		if err := os.WriteFile(filepath.Join(dir, name+".log"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]int{
		"shop": 2, "shop-front": 1, "edge": 1, "edge-0": 1, "web": 1, "fn-shop-0": 1, "sho": 0,
	} {
		if files, err := logFiles(dir, name); len(files) != want || (err == nil) != (want > 0) {
			t.Errorf("logFiles(%q) = %q, %v, want %d files, and an error only if there are none",
				name, files, err, want)
		}
	}
}
