package integration

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// recorderPath is the path of the recorder binary, which serves as the function in these tests. Main sets it.
var recorderPath string

func TestMain(m *testing.M) { Main(m) }

// Main builds the recorder, runs the tests and exits. Each suite calls it from TestMain.
func Main(m *testing.M) {
	dir, err := os.MkdirTemp("", "slimfaas-recorder-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "making a directory for the recorder:", err)
		os.Exit(1)
	}
	recorderPath = filepath.Join(dir, "recorder")
	if err := testkit.Build(recorderPath, "github.com/slimfaas/slimfaas/integration/recorder"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// clusterSlots is a semaphore that limits how many clusters run in parallel: $CLUSTERS, or one by default.
var clusterSlots = make(chan struct{}, maxParallelClusters())

func maxParallelClusters() int {
	n, err := strconv.Atoi(os.Getenv("CLUSTERS"))
	if err != nil || os.Getenv("SLIMFAAS_FULL") != "" { // full-size tests check timing and must run alone
		return 1
	}
	return max(n, 1)
}

// LimitedParallel is like t.Parallel for a test that starts its own cluster, but at most $CLUSTERS such tests
// run at once. By default they run one after the other. Call it before starting the cluster, and only in
// tests that mostly wait and that check no tight time limits.
func LimitedParallel(t *testing.T) {
	t.Helper()
	if cap(clusterSlots) == 1 {
		return
	}
	t.Parallel()
	clusterSlots <- struct{}{}
	t.Cleanup(func() { <-clusterSlots }) // registered first, so it runs after the cluster's cleanup
}

// Function describes one function in a test's manifest. By default it runs the recorder.
type Function struct {
	name        string
	annotations map[string]string // without the SlimFaas/ prefix; SlimFaas/Function is implied
	env         map[string]string
	health      string // YAML inside `health: {…}`; empty means "path: /health"
	debugURL    string // if set, the test serves the function at this URL
}

// Records reads what the recorders of a test have written. Each function has its own file in one directory.
type Records struct{ dir string }

// NewRecords returns Records backed by a temporary directory.
func NewRecords(t testing.TB) Records {
	t.Helper()
	return Records{t.TempDir()}
}

// path returns the name of a function's record file.
func (r Records) path(function string) string { return filepath.Join(r.dir, function+".jsonl") }

// functionsYAML returns the manifest's functions section, for cluster.Options.Functions. The functions record
// to r.
func (r Records) functionsYAML(functions ...Function) string {
	var b strings.Builder
	for _, f := range functions {
		launch := fmt.Sprintf("command: [%q]", recorderPath)
		if f.debugURL != "" {
			launch = "debugUrl: " + f.debugURL
		}
		fmt.Fprintf(&b, "  %s:\n    %s\n    annotations:\n      SlimFaas/Function: \"true\"\n", f.name, launch)
		keys := make([]string, 0, len(f.annotations))
		for k := range f.annotations {
			keys = append(keys, k)
		}
		slices.Sort(keys)
		for _, k := range keys {
			fmt.Fprintf(&b, "      SlimFaas/%s: %q\n", k, f.annotations[k])
		}
		fmt.Fprintf(&b, "    environment:\n      RECORD: %q\n", r.path(f.name))
		for k, v := range f.env {
			fmt.Fprintf(&b, "      %s: %q\n", k, v)
		}
		fmt.Fprintf(&b, "    health: {%s}\n", cmp.Or(f.health, "path: /health"))
	}
	return b.String()
}

// Record is one line written by the recorder. See Line in integration/recorder for the phases.
type Record struct {
	Phase   string
	AtMs    int64
	Replica string
	PID     int
	Method  string
	URI     string
	Header  http.Header
	Remote  string
	Body    string
	Seq     int
	Aborted bool
}

// all returns every record of a function, in file order. A partial last line from a killed recorder is
// skipped.
func (r Records) all(t testing.TB, function string) []Record {
	t.Helper()
	file, err := os.Open(r.path(function))
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		t.Fatalf("reading the records of %s: %v", function, err)
	}
	defer file.Close()
	var lines []Record
	scan := bufio.NewScanner(file)
	scan.Buffer(nil, 4<<20)
	for scan.Scan() {
		var record Record
		if json.Unmarshal(scan.Bytes(), &record) == nil {
			lines = append(lines, record)
		}
	}
	return lines
}

// requests returns one record for each request that reached the function.
func (r Records) requests(t testing.TB, function string) []Record {
	t.Helper()
	var out []Record
	for _, record := range r.all(t, function) {
		if record.Phase == "start" {
			out = append(out, record)
		}
	}
	return out
}

// interrupted returns the requests that a replica started and never finished, or whose caller disconnected.
// They show that a replica was stopped while it was serving a call.
func (r Records) interrupted(t testing.TB, function string) []Record {
	t.Helper()
	open := map[[2]int]Record{}
	var out []Record
	for _, record := range r.all(t, function) {
		switch record.Phase {
		case "start":
			open[[2]int{record.PID, record.Seq}] = record
		case "end":
			delete(open, [2]int{record.PID, record.Seq})
			if record.Aborted {
				out = append(out, record)
			}
		}
	}
	for _, record := range open {
		out = append(out, record)
	}
	return out
}

// Problem is the application/problem+json body of an error response.
type Problem struct {
	Type    string `json:"type"`
	Title   string `json:"title"`
	Status  int    `json:"status"`
	Detail  string `json:"detail"`
	Outcome string `json:"outcome"`
}

// wantProblem sends a request to edge 0 and checks that the response has the given status and a complete
// problem body, which it returns.
func wantProblem(t testing.TB, c *cluster.Cluster, method, path string, header http.Header, body []byte, status int) Problem {
	t.Helper()
	got, respHeader, respBody, err := c.Send(0, method, path, header, body)
	if err != nil {
		t.Errorf("%s %s: %v", method, path, err)
		return Problem{}
	}
	var p Problem
	if got != status {
		t.Errorf("%s %s returned %d, want %d: %s", method, path, got, status, respBody)
		return p
	}
	if ct := respHeader.Get("Content-Type"); !strings.HasPrefix(ct, "application/problem+json") {
		t.Errorf("%s %s: content type %q, want application/problem+json", method, path, ct)
	}
	if err := json.Unmarshal(respBody, &p); err != nil || p.Type == "" || p.Detail == "" || p.Status != status {
		t.Errorf("%s %s: not a useful problem: %s (%v)", method, path, respBody, err)
	}
	return p
}
