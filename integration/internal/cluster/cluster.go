// Package peers runs a SlimFaas stack of real processes for a test, and lets the test kill, pause and query
// them. A stack consists of edges (the proxies), scalers, queue nodes and the replicas of its functions.
//
// The stack is started by bin/local, the local supervisor. The package uses only what a user of the local
// stack can see: the command line, the HTTP API, and the files ports.json and pids/ in the state directory.
// Processes are named as in pids/, for example "edge-0", "queue-2" or "fn-hello-0".
package cluster

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/child"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Options configures a cluster. The zero value gives one edge, one scaler and three queue nodes, which are
// restarted when they exit.
type Options struct {
	// Functions is the `functions:` section of the manifest, in YAML, indented by two spaces.
	Functions string
	Queues    int      // number of queue nodes; 0 means 3
	Edges     int      // number of edges; 0 means 1
	Scalers   int      // number of scalers; 0 means 1
	Ports     int      // number of ports reserved for function replicas; 0 means 200
	FirstPort int      // first replica port; 0 picks a range that no other cluster uses
	NoRestart bool     // do not restart processes that exit
	Env       []string // environment of bin/local, which passes on EDGE_*, QUEUE_* and SCALER_*
	State     string   // state directory; empty means a temporary directory
	Before    []string // paths of base manifests, which the generated manifest overrides
	Extra     string   // additional top-level YAML sections of the manifest
	Programs  string   // directory of the binaries, such as an older release's; empty means Bin()
	// Prelude maps a program (queue, edge or scaler) to its pre-exec script: shell commands that run in its
	// process just before it starts. Tests use it to change the environment, for example to insert a proxy.
	// See RewriteEnv.
	Prelude map[string]string
	// LoopbackIsExternal keeps a local stack's default. Otherwise the stack gets TrustLoopback.
	LoopbackIsExternal bool
}

// TrustLoopback is the setting that makes a test an operator on the public port, so that it needs only one address of
// each edge.
const TrustLoopback = "EDGE_INTERNAL_CIDRS=127.0.0.0/8,::1/128"

// Cluster is a test's handle on a running stack. Its methods report failures to that test; With returns a
// handle for another test.
type Cluster struct {
	t testing.TB
	*stack
}

// stack is the state that all handles on one stack share.
type stack struct {
	opts             Options
	State            string // path of the state directory
	manifestPath     string
	firstEdgePort    int
	supervisorCmd    *exec.Cmd
	supervisorExited chan struct{}
	mu               sync.Mutex
	output           bytes.Buffer   // guarded by mu
	startTicksByPID  map[int]string // start time of every process seen so far; guarded by mu
	// ReadyAfter is how long the most recent start took until the stack reported ready.
	ReadyAfter time.Duration
	wrapperDir string // directory of the scripts that run Options.Prelude
}

// raceReportPrefix is the name, in the state directory, of the files to which the race detector writes its
// reports. The detector appends the pid.
const raceReportPrefix = "race"

// Client is the HTTP client for tests. It uses no proxy, follows no redirects, and has a connection pool that
// is large enough for the load tests.
var Client = &http.Client{
	Timeout:       150 * time.Second,
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	Transport: &http.Transport{
		MaxIdleConnsPerHost: 256,
		DialContext:         (&net.Dialer{Timeout: testkit.Deadline}).DialContext,
	},
}

// Bin returns the directory of the programs under test: $SLIMFAAS_BIN, or else the repository's bin
// directory.
func Bin() string {
	if dir := os.Getenv("SLIMFAAS_BIN"); dir != "" {
		return dir
	}
	dir, err := os.Getwd()
	if err != nil {
		panic(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			return filepath.Join(dir, "bin")
		}
	}
	panic("the test runs outside the repository, so set SLIMFAAS_BIN")
}

// Start writes the manifest, runs bin/local and waits until the stack is ready. When the test ends, the stack
// is stopped and checked for leftover processes.
func Start(t testing.TB, opts Options) *Cluster {
	t.Helper()
	if _, err := os.Stat(filepath.Join(opts.binaryDir(), "local")); err != nil {
		t.Fatalf("the programs are not built (run `make build`, or set SLIMFAAS_BIN): %v", err)
	}
	c := New(t, opts)
	c.Run()
	return c
}

// New prepares a cluster without running it.
func New(t testing.TB, opts Options) *Cluster {
	t.Helper()
	opts.Queues, opts.Edges, opts.Scalers = max(opts.Queues, 0), max(opts.Edges, 1), max(opts.Scalers, 1)
	if opts.Queues == 0 {
		opts.Queues = 3
	}
	c := &Cluster{t: t, stack: &stack{opts: opts, State: opts.State, startTicksByPID: map[int]string{}}}
	if c.State == "" {
		//nolint:usetesting // t.TempDir is too long for a socket path (107 bytes)
		dir, err := os.MkdirTemp("", "slimfaas-test-é 100%-")
		if err != nil {
			t.Fatalf("making a state directory: %v", err)
		}
		c.State = dir
		t.Cleanup(func() {
			if t.Failed() && os.Getenv("SLIMFAAS_KEEP_LOGS") != "" {
				t.Logf("the state directory is kept: %s", dir)
				return
			}
			_ = os.RemoveAll(dir)
		})
	}
	if opts.Ports == 0 {
		opts.Ports = 200
	}
	firstReplicaPort := opts.FirstPort
	if firstReplicaPort == 0 {
		firstReplicaPort = ReservePortRange(t, opts.Ports)
	}
	// The edges' ports are reserved after the replicas' ports, because reserving a large range makes the
	// search start again at the lowest port. Each edge also needs its own port plus ten, for its dashboard.
	c.firstEdgePort = ReservePortRange(t, opts.Edges+max(10, opts.Edges))
	c.manifestPath = filepath.Join(c.State, "manifest.yaml")
	manifestYAML := fmt.Sprintf(`schemaVersion: 1
name: integration
cluster:
  nodes: %d
  edges: %d
  scalers: %d
  entrypointPort: %d
processPorts:
  from: %d
  to: %d
functions:
%s
%s`, opts.Queues, opts.Edges, opts.Scalers, c.firstEdgePort, firstReplicaPort, firstReplicaPort+opts.Ports-1,
		opts.Functions, opts.Extra)
	if err := os.WriteFile(c.manifestPath, []byte(manifestYAML), 0o600); err != nil {
		t.Fatalf("writing the manifest: %v", err)
	}
	t.Cleanup(func() {
		c.Stop(syscall.SIGTERM)
		c.CheckNothingLeft()
		c.checkRaces()
		if t.Failed() {
			c.dumpLogs()
		}
	})
	return c
}

// Env returns the environment for running the stack's programs. For programs built with the race detector, it
// sends reports to files, which fail the test when it ends, and it disables the detector's one-second delay
// at exit.
func (c *Cluster) Env() []string {
	// The path needs quotes, because spaces separate the options.
	return append(os.Environ(), `GORACE=atexit_sleep_ms=0 log_path="`+filepath.Join(c.State, raceReportPrefix)+`"`)
}

// With returns a handle on the same stack that reports failures to t, typically a subtest.
func (c *Cluster) With(t testing.TB) *Cluster { return &Cluster{t: t, stack: c.stack} }

// Run starts bin/local on the prepared state directory and waits until it reports that the stack is ready.
func (c *Cluster) Run() {
	c.t.Helper()
	var args []string
	for _, f := range append(slices.Clone(c.opts.Before), c.manifestPath) {
		args = append(args, "-f", f)
	}
	args = append(args, "--state", c.State)
	if c.opts.NoRestart {
		args = append(args, "--no-restart")
	}
	c.supervisorCmd = exec.Command(filepath.Join(c.ensureBinaryDir(), "local"), args...)
	// By default the stack listens on loopback only. Some tests need to call it from an external address.
	c.supervisorCmd.Env = append(c.Env(), "EDGE_PUBLIC_ADDRESS=:0")
	if !c.opts.LoopbackIsExternal {
		c.supervisorCmd.Env = append(c.supervisorCmd.Env, TrustLoopback)
	}
	c.supervisorCmd.Env = append(c.supervisorCmd.Env, c.opts.Env...)
	// Stop the stack if the test binary is killed.
	c.supervisorCmd.SysProcAttr = child.GroupAttr(syscall.SIGTERM)
	out, err := c.supervisorCmd.StdoutPipe()
	if err != nil {
		c.t.Fatalf("piping bin/local: %v", err)
	}
	c.supervisorCmd.Stderr = c.supervisorCmd.Stdout
	startedAt := time.Now()
	if err := c.supervisorCmd.Start(); err != nil {
		c.t.Fatalf("starting bin/local: %v", err)
	}
	ready := make(chan struct{})
	exited := make(chan struct{})
	c.supervisorExited = exited
	go func() {
		defer close(exited)
		lines := bufio.NewScanner(out)
		lines.Buffer(nil, 1<<20)
		readyReported := false
		for lines.Scan() {
			c.mu.Lock()
			c.output.Write(lines.Bytes())
			c.output.WriteByte('\n')
			c.mu.Unlock()
			if !readyReported && strings.HasPrefix(lines.Text(), "ready http") {
				readyReported = true
				close(ready)
			}
		}
		_ = c.supervisorCmd.Wait()
	}()
	select {
	case <-ready:
		c.ReadyAfter = time.Since(startedAt)
		c.trackProcesses()
	case <-exited:
		c.t.Fatalf("bin/local ended before it was ready:\n%s", c.Output())
	case <-time.After(testkit.Timeout(time.Minute)):
		c.t.Fatalf("bin/local was not ready after %v:\n%s", time.Since(startedAt).Round(time.Second), c.Output())
	}
}

// Stop sends sig to bin/local and waits for it to exit. It does nothing if bin/local is not running.
func (c *Cluster) Stop(sig syscall.Signal) {
	if c.supervisorCmd == nil || c.supervisorCmd.Process == nil {
		return
	}
	select {
	case <-c.supervisorExited:
		return
	default:
	}
	c.trackProcesses()
	_ = c.supervisorCmd.Process.Signal(sig)
	timeout := testkit.Timeout(40 * time.Second)
	select {
	case <-c.supervisorExited:
	case <-time.After(timeout):
		c.t.Errorf("bin/local did not end within %v of %v", timeout, sig)
		_ = c.supervisorCmd.Process.Kill()
		<-c.supervisorExited
	}
}

// SupervisorPID returns the pid of bin/local.
func (c *Cluster) SupervisorPID() int { return c.supervisorCmd.Process.Pid }

// Output returns what bin/local has printed so far.
func (c *Cluster) Output() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.output.String()
}

// URL returns the base URL of an edge.
func (c *Cluster) URL(edgeIndex int) string {
	return fmt.Sprintf("http://127.0.0.1:%d", c.firstEdgePort+edgeIndex)
}

// Ports returns the contents of ports.json: the port numbers by process name and listener name.
func (c *Cluster) Ports() map[string]map[string]int {
	c.t.Helper()
	raw, err := os.ReadFile(filepath.Join(c.State, "ports.json"))
	if err != nil {
		c.t.Fatalf("reading ports.json: %v", err)
	}
	ports := map[string]map[string]int{}
	if err := json.Unmarshal(raw, &ports); err != nil {
		c.t.Fatalf("decoding ports.json: %v", err)
	}
	return ports
}

// PID returns the pid of the named process, or 0 if it is not running.
func (c *Cluster) PID(name string) int {
	raw, err := os.ReadFile(filepath.Join(c.State, "pids", name+".pid"))
	if err != nil {
		return 0
	}
	fields := strings.Fields(string(raw))
	if len(fields) == 0 {
		return 0
	}
	pid, err := strconv.Atoi(fields[0])
	if err != nil || processStartTicks(pid) == "" {
		return 0
	}
	return pid
}

// Names returns the sorted names of the running processes that start with prefix.
func (c *Cluster) Names(prefix string) []string {
	files, _ := filepath.Glob(filepath.Join(c.State, "pids", prefix+"*.pid"))
	var names []string
	for _, f := range files {
		name := strings.TrimSuffix(filepath.Base(f), ".pid")
		if c.PID(name) != 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Replicas returns the number of running replicas of a function. Each replica is one process.
func (c *Cluster) Replicas(function string) int {
	prefix := "fn-" + function + "-"
	// The prefix of "shop" also matches the replicas of "shop-api".
	return len(slices.DeleteFunc(c.Names(prefix), func(name string) bool {
		return strings.Contains(strings.TrimPrefix(name, prefix), "-")
	}))
}

// Signal sends a signal to a process of the stack by name.
func (c *Cluster) Signal(name string, sig syscall.Signal) {
	c.t.Helper()
	c.trackProcesses()
	pid := c.PID(name)
	if pid == 0 {
		c.t.Fatalf("no process %s to send %v to", name, sig)
	}
	if err := syscall.Kill(pid, sig); err != nil {
		c.t.Fatalf("sending %v to %s (%d): %v", sig, name, pid, err)
	}
}

// Kill sends SIGKILL to the named process and waits until bin/local has reaped it. Waiting matters because a
// zombie may have threads that still hold its sockets.
func (c *Cluster) Kill(name string) {
	c.t.Helper()
	pid := c.PID(name)
	_, startTicks := readProcStat(pid)
	c.Signal(name, syscall.SIGKILL)
	c.Eventually(10*time.Second, name+" is gone", func() error {
		if _, currentStartTicks := readProcStat(pid); currentStartTicks == startTicks {
			return errors.New("still there")
		}
		return nil
	})
}

// Eventually polls check until it returns nil, and fails the test if that takes longer than
// testkit.Timeout(timeout). description names the awaited condition in the failure message.
func (c *Cluster) Eventually(timeout time.Duration, description string, check func() error) {
	c.t.Helper()
	if err := Await(c.t.Context(), timeout, check); err != nil {
		c.t.Fatalf("%s did not hold within %v: %v", description, testkit.Timeout(timeout), err)
	}
}

// pollInterval suits real processes.
const pollInterval = 20 * time.Millisecond

// Poll is testkit.Poll at an interval that suits real processes.
func Poll(ctx context.Context, timeout time.Duration, check func() error) error {
	return testkit.Poll(ctx, timeout, pollInterval, check)
}

// Await is testkit.Await at an interval that suits real processes.
func Await(ctx context.Context, timeout time.Duration, check func() error) error {
	return testkit.Await(ctx, timeout, pollInterval, check)
}

// checkRaces fails the test if the race detector wrote a report for any program.
func (c *Cluster) checkRaces() {
	reports, _ := filepath.Glob(filepath.Join(c.State, raceReportPrefix+".*"))
	for _, path := range reports {
		report, err := os.ReadFile(path)
		if err != nil {
			c.t.Errorf("reading a report of the race detector: %v", err)
		}
		c.t.Errorf("%s: %s", filepath.Base(path), report)
	}
}

// dumpLogs prints the end of every log file after a failure. Each run of a job has its own log and there can
// be thousands, so only the first ten of those are included.
func (c *Cluster) dumpLogs() {
	c.t.Logf("bin/local printed:\n%s", lastLines(c.Output(), 40))
	files, _ := filepath.Glob(filepath.Join(c.State, "logs", "*.log"))
	jobLogCount := 0
	files = slices.DeleteFunc(files, func(file string) bool {
		if strings.Contains(file, "-slimfaas-job-") {
			jobLogCount++
		}
		return jobLogCount > 10 && strings.Contains(file, "-slimfaas-job-")
	})
	for _, f := range files {
		raw, err := os.ReadFile(f)
		if err == nil && len(raw) > 0 {
			c.t.Logf("--- %s\n%s", filepath.Base(f), lastLines(string(raw), 25))
		}
	}
	if dir := os.Getenv("SLIMFAAS_KEEP_LOGS"); dir != "" {
		dst := filepath.Join(dir, strings.ReplaceAll(c.t.Name(), "/", "_"))
		_ = os.RemoveAll(dst)
		if err := os.CopyFS(dst, os.DirFS(filepath.Join(c.State, "logs"))); err != nil {
			c.t.Logf("keeping logs: %v", err)
		}
	}
}

func lastLines(text string, count int) string {
	allLines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(allLines[max(0, len(allLines)-count):], "\n")
}

// Log returns the current contents of the named process's log file.
func (c *Cluster) Log(name string) string {
	c.t.Helper()
	raw, err := os.ReadFile(filepath.Join(c.State, "logs", name+".log"))
	if err != nil {
		c.t.Fatalf("reading the log of %s: %v", name, err)
	}
	return string(raw)
}
