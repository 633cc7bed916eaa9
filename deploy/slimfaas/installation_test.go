package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The places that a command can reach.
const (
	placeKubernetes = "Kubernetes"
	placeURL        = "SLIMFAAS_URL"
	placeStack      = "the local stack"
	placeDefault    = "the default port"
	placeDocker     = "Docker"
)

// machine has an edge for each way to select an installation, and records which of them a command reaches. Each log
// consists of the name of its place.
type machine struct {
	edges map[string]*httptest.Server

	mu        sync.Mutex
	reached   map[string]bool
	onRequest func()
}

func writeTestFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
		t.Fatal(err)
	}
}

// stubKubectl leaves only a kubectl on the PATH, and returns its directory. That forwards a port to edge, and handles
// other commands with the given cases of a shell's `case "$*"`.
func stubKubectl(t *testing.T, edge *httptest.Server, cases string) (dir string) {
	t.Helper()
	sleep, err := exec.LookPath("sleep")
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	writeTestFile(t, filepath.Join(dir, "kubectl"), fmt.Sprintf(`#!/bin/sh
case "$*" in
*port-forward*) echo 'Forwarding from %s -> 5001'; exec %s 60 ;;
%s
*) echo "unexpected: $*" >&2; exit 1 ;;
esac
`, edge.Listener.Addr(), sleep, cases))
	t.Setenv("PATH", dir)
	return dir
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	t.Chdir(t.TempDir())
	m := &machine{edges: map[string]*httptest.Server{}}
	for _, place := range []string{placeKubernetes, placeURL, placeStack, placeDefault} {
		m.edges[place] = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.reached[place] = true
			m.onRequest()
			switch {
			case place == placeDefault && r.URL.Path == "/":
				io.WriteString(w, "{}")
			case strings.HasSuffix(r.URL.Path, "/gone"):
				w.WriteHeader(http.StatusNotFound)
			default:
				w.WriteHeader(http.StatusConflict)
			}
		}))
		t.Cleanup(m.edges[place].Close)
	}
	dir := stubKubectl(t, m.edges[placeKubernetes], "logs*) echo '["+placeKubernetes+"]' ;;")
	writeTestFile(t, filepath.Join(dir, "docker"), "#!/bin/sh\n[ $1 = ps ] && echo id || echo '["+placeDocker+"]'\n")
	return m
}

// startStack serves the status of a shared stack, and returns the variable with which commands find it.
func (m *machine) startStack(t *testing.T) (variable string) {
	t.Helper()
	home, err := os.MkdirTemp("", "sf") //nolint:usetesting // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(home) })
	dir := statedir.SharedStackDir(filepath.Join(home, "slimfaas"))
	writeTestFile(t, filepath.Join(dir, "secrets", keygen.AgentTokenFile), strings.Repeat("t", 32))
	writeTestFile(t, filepath.Join(dir, "ports.json"), `{"queue-0": {"api": 1}, "edge-1": {"public": 2}}`)
	for _, name := range []string{"edge-0.log", "fn-gone-0.log"} {
		writeTestFile(t, filepath.Join(dir, "logs", name), "["+placeStack+"]\n")
	}
	listener, err := net.Listen("unix", filepath.Join(dir, wire.LocalSocket))
	if err != nil {
		t.Fatal(err)
	}
	supervisor := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(wire.LocalStatus{URL: m.edges[placeStack].URL})
	})}
	go supervisor.Serve(listener)
	t.Cleanup(func() { supervisor.Close() })
	return "XDG_STATE_HOME=" + home
}

// run runs a command line, and returns the places that it has reached, and its output.
func (m *machine) run(t *testing.T, environ []string, line string) (reached []string, output string) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.mu.Lock()
	m.reached = map[string]bool{}
	m.onRequest = func() {}
	if strings.HasSuffix(line, "top") { // which reconnects until Ctrl-C
		m.onRequest = cancel
	}
	m.mu.Unlock()
	var out, errOut strings.Builder
	ports := []int{m.edges[placeDefault].Listener.Addr().(*net.TCPAddr).Port}
	terminal := program.Terminal{In: strings.NewReader(""), Out: &out, Err: &errOut}
	cli.Main(ctx, newRootCommand(environ, ports), strings.Fields(line), terminal)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, place := range []string{placeKubernetes, placeStack, placeDocker} {
		if strings.Contains(out.String(), "["+place+"]") {
			m.reached[place] = true
		}
	}
	return slices.Sorted(maps.Keys(m.reached)), out.String() + errOut.String()
}

// connectingCommandLines returns a valid line for each command that connects to an installation.
func connectingCommandLines() (lines []string) {
	const id = "00000000-0000-0000-0000-000000000001"
	arguments := map[string]string{
		"scale": "f 1", "dead-letters purge": "f --all", "calls rm": "f --all", "jobs rm": "j " + id,
		"streams replay": "s f --from 1h", "streams publish": "s -d x", "data get": "k", "data put": "k v", "data rm": "k",
		"lock": "l -- /bin/sh", "logs": "f",
	}
	offline := []string{"up", "down", "init", "files", "validate", "local", "version", "deploy"}
	var collect func(c *cobra.Command)
	collect = func(c *cobra.Command) {
		path := strings.TrimPrefix(c.CommandPath(), "slimfaas ")
		onlyAdvises := path == "functions rm"
		if slices.Contains(offline, path) || strings.Contains(path, "supervise") || onlyAdvises {
			return
		}
		for _, sub := range c.Commands() {
			collect(sub)
		}
		switch {
		case arguments[path] != "":
			lines = append(lines, path+" "+arguments[path])
		case slices.Contains([]string{"slimfaas", "data", "names", "hosts", "workers", "dead-letters"}, path):
			// These print their help.
		case c.ValidateArgs(nil) != nil:
			lines = append(lines, path+" f")
		default:
			lines = append(lines, path)
		}
	}
	collect(newRootCommand(nil, nil))
	return append(lines, "logs --all", "logs --functions f")
}

func TestEveryCommandUsesTheChosenInstallation(t *testing.T) {
	m := newMachine(t)
	stackVariable := m.startStack(t)
	lines := connectingCommandLines()
	if len(lines) < 50 {
		t.Fatalf("connectingCommandLines() = %q, want at least 50", lines)
	}
	tests := []struct {
		flag     string
		url      string // the place that SLIMFAAS_URL names
		hasStack bool
		want     string
	}{
		{"", "", false, placeDefault},
		{"", "", true, placeStack},
		{"", placeURL, false, placeURL},
		{"", placeURL, true, placeURL},
		{"", placeStack, true, placeStack},
		{"-n team ", "", false, placeKubernetes},
		{"-n team ", "", true, placeKubernetes},
		{"-n team ", placeURL, false, placeKubernetes},
		{"-n team ", placeURL, true, placeKubernetes},
		{"-n team ", placeStack, true, placeKubernetes},
	}
	for _, tt := range tests {
		var environ []string
		if tt.url != "" {
			environ = append(environ, "SLIMFAAS_URL="+m.edges[tt.url].URL)
		}
		if tt.hasStack {
			environ = append(environ, stackVariable)
		}
		check := func(line string, want ...string) {
			t.Helper()
			want = slices.Compact(slices.Sorted(slices.Values(want)))
			if got, output := m.run(t, environ, tt.flag+line); !slices.Equal(got, want) {
				t.Errorf("%+v: slimfaas %s reached %q, want %q; output: %s", tt, line, got, want, output)
			}
		}
		for _, line := range lines {
			check(line, tt.want)
		}
		// No edge serves these logs.
		logPlace := tt.want
		if tt.want == placeDefault || tt.want == placeURL {
			logPlace = placeDocker
		}
		check("logs edge", logPlace)
		check("logs gone", tt.want, logPlace)

		for _, line := range []string{"queue backup f", "queue status", "queue members"} {
			args, _ := cutQueueCommand(strings.Fields(tt.flag + line))
			args, err := locateQueue(t.Context(), args, environ)
			usesStack := slices.Contains(args, "--api")
			usesKubernetes := slices.Contains(args, "-n")
			if usesStack != (tt.want == placeStack) || usesKubernetes != (tt.want == placeKubernetes) {
				t.Errorf("%+v: locateQueue(%q) = %q, %v; want only %s", tt, line, args, err, tt.want)
			}
		}
	}
}

func TestComponentLogOfRemoteInstallationIsAnError(t *testing.T) {
	m := newMachine(t)
	environ := []string{m.startStack(t), "SLIMFAAS_URL=https://faas.invalid"}
	const want = "does not serve the log of edge"
	if reached, output := m.run(t, environ, "logs edge"); len(reached) > 0 || !strings.Contains(output, want) {
		t.Errorf("slimfaas logs edge reached %q and printed %q, want only the error %q", reached, output, want)
	}
}

func TestEveryEdgeOfAStackSelectsIt(t *testing.T) {
	m := newMachine(t)
	environ := []string{m.startStack(t), "SLIMFAAS_URL=localhost:2"}
	if reached, output := m.run(t, environ, "logs edge"); !slices.Equal(reached, []string{placeStack}) {
		t.Errorf("slimfaas logs edge reached %q, want %s; output: %s", reached, placeStack, output)
	}
}

func TestRemediesIncludeTheNamespace(t *testing.T) {
	const remedy = "Run `slimfaas calls rm api --all`, or `slimfaas validate FILE`."
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/explain/api":
			fmt.Fprintf(w, `{"Function": "api", "NotReady": ["crashed"], "Warnings": [%q],
				"WhatWouldChangeIt": "stays at 0 replicas until you run: slimfaas resume api"}`, remedy)
		default:
			if got, want := r.FormValue("program"), "slimfaas -n team"; r.Form.Has("troubles") && got != want {
				t.Errorf("program in %s = %q, want %q", r.URL, got, want)
			}
			fmt.Fprintf(w, `{"Checks": [{"Name": "health", "Troubles": [{"Text": "Broken.", "Do": %q}]}]}`, remedy)
		}
	}))
	defer edge.Close()
	stubKubectl(t, edge, "")
	const wantRemedy = "Run `slimfaas -n team calls rm api --all`, or `slimfaas validate FILE`."
	for line, wants := range map[string][]string{
		"doctor":        {wantRemedy},
		"doctor --json": {wantRemedy},
		"explain api":   {wantRemedy, "run: slimfaas -n team resume api", " slimfaas -n team logs api"},
	} {
		_, out, errOutput := runCLI(t, nil, strings.Fields("-n team "+line)...)
		for _, want := range wants {
			if !strings.Contains(out, want) {
				t.Errorf("slimfaas -n team %s printed %q, want %q", line, out+errOutput, want)
			}
		}
	}
}
