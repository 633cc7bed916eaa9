package harness

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Function describes one function in a test's manifest. By default it runs the recorder
// (integration/internal/recorder), an HTTP server that logs every request to a file.
type Function struct {
	Name            string
	Annotations     map[string]string // without the SlimFaas/ prefix; SlimFaas/Function is implied
	Env             map[string]string
	HealthCheckYAML string // YAML inside `health: {…}`; empty means "path: /health"
	DebugURL        string // if set, no process is started and calls go to this URL
}

// Records reads the request logs that a test's recorders have written. Each function has its own file in one
// directory.
type Records struct{ dir string }

// NewRecords returns Records backed by a temporary directory.
func NewRecords(t testing.TB) Records {
	t.Helper()
	return Records{t.TempDir()}
}

// Path returns the name of a function's record file.
func (r Records) Path(function string) string { return filepath.Join(r.dir, function+".jsonl") }

// FunctionsYAML returns the manifest's functions section, for cluster.Options.Functions. Each function is
// configured to write its request log to r's directory.
func (r Records) FunctionsYAML(functions ...Function) string {
	var b strings.Builder
	for _, f := range functions {
		launchYAML := fmt.Sprintf("command: [%q]", RecorderPath)
		if f.DebugURL != "" {
			launchYAML = "debugUrl: " + f.DebugURL
		}
		fmt.Fprintf(&b, "  %s:\n    %s\n    annotations:\n      SlimFaas/Function: \"true\"\n", f.Name, launchYAML)
		keys := make([]string, 0, len(f.Annotations))
		for k := range f.Annotations {
			keys = append(keys, k)
		}
		slices.Sort(keys)
		for _, k := range keys {
			fmt.Fprintf(&b, "      SlimFaas/%s: %q\n", k, f.Annotations[k])
		}
		fmt.Fprintf(&b, "    environment:\n      RECORD: %q\n", r.Path(f.Name))
		for k, v := range f.Env {
			fmt.Fprintf(&b, "      %s: %q\n", k, v)
		}
		fmt.Fprintf(&b, "    health: {%s}\n", cmp.Or(f.HealthCheckYAML, "path: /health"))
	}
	return b.String()
}

// Record is one line written by the recorder.
type Record struct {
	// Phase names the event. A request has "start" and "end", and "body" if its body is hashed. The process
	// has "listen", "term" (it received SIGTERM) and "gone" (it exits).
	Phase   string
	AtMs    int64  // Unix time of the event
	Replica string // index of the replica
	PID     int
	Method  string
	URI     string
	Header  http.Header
	Remote  string // the caller's address
	Body    string
	Seq     int  // number of the request within its process
	Aborted bool // the caller disconnected before the response was complete
	// OpenWebSockets counts, for "term", the upgraded connections that were still open.
	OpenWebSockets int
}

// All returns every record of a function, in file order. A partial last line from a killed recorder is
// skipped.
func (r Records) All(t testing.TB, function string) []Record {
	t.Helper()
	file, err := os.Open(r.Path(function))
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		t.Fatalf("reading the records of %s: %v", function, err)
	}
	defer file.Close()
	var records []Record
	scanner := bufio.NewScanner(file)
	scanner.Buffer(nil, 4<<20)
	for scanner.Scan() {
		var record Record
		if json.Unmarshal(scanner.Bytes(), &record) == nil {
			records = append(records, record)
		}
	}
	return records
}

// Requests returns one record for each request that reached the function.
func (r Records) Requests(t testing.TB, function string) []Record {
	t.Helper()
	var requests []Record
	for _, record := range r.All(t, function) {
		if record.Phase == "start" {
			requests = append(requests, record)
		}
	}
	return requests
}

// InterruptedRequests returns the requests that a replica started and never finished, or whose caller disconnected.
// They show that a replica was stopped while it was serving a call.
func (r Records) InterruptedRequests(t testing.TB, function string) []Record {
	t.Helper()
	unfinishedByPIDAndSeq := map[[2]int]Record{}
	var interrupted []Record
	for _, record := range r.All(t, function) {
		switch record.Phase {
		case "start":
			unfinishedByPIDAndSeq[[2]int{record.PID, record.Seq}] = record
		case "end":
			delete(unfinishedByPIDAndSeq, [2]int{record.PID, record.Seq})
			if record.Aborted {
				interrupted = append(interrupted, record)
			}
		}
	}
	for _, record := range unfinishedByPIDAndSeq {
		interrupted = append(interrupted, record)
	}
	return interrupted
}
