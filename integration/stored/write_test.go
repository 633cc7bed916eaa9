package stored

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestWriteFolders creates new test fixtures (archived state directories) in testdata with the binaries of
// another commit: one after a clean stop and one after a crash. Run it with `make data BASE=REF`.
func TestWriteFolders(t *testing.T) {
	releaseBinDir := os.Getenv("SLIMFAAS_BASE_BIN")
	if releaseBinDir == "" {
		t.Skip("SLIMFAAS_BASE_BIN is not set: run make data BASE=REF")
	}
	for _, shutdownMode := range []string{"stopped", "killed"} {
		t.Run(shutdownMode, func(t *testing.T) { writeFixture(t, releaseBinDir, shutdownMode) })
	}
}

func writeFixture(t *testing.T, releaseBinDir, shutdownMode string) {
	dir, f := newFixtureDir(t), newFakeFunctions(t)
	index := &fixtureIndex{
		WrittenBy:   strings.TrimSpace(string(runCommand(t, nil, filepath.Join(releaseBinDir, "queue"), "version"))),
		Calls:       map[string]storedCall{},
		Responses:   map[string]any{},
		CAKeptUntil: time.Now().UTC().AddDate(8, 0, -7), // a CA is valid for 10 years and rotated after 8
	}
	// The first start uses the real clock, because certificates issued in the future would not be valid yet.
	// The delayed call becomes overdue when the clock jumps.
	realClockStack := startStack(t, releaseBinDir, dir, f, 3, "SLIMFAAS_LOCAL_TLS=true")
	w := fixtureWriter{realClockStack, index}
	w.submitCall(fnNotReady, "overdue", "in half a minute", storedCall{
		Headers:        map[string]string{"SlimFaas-Delay": "30s"},
		AwaitsDelivery: true,
	})
	realClockStack.Stop(syscall.SIGTERM)

	futureBinDir := copyWithClockOffset(t, releaseBinDir, clockOffset)
	s := startStack(t, futureBinDir, dir, f, 3)
	w.stack = s
	w.storeAll()
	if shutdownMode == "killed" { // a cleanly stopped edge would let the call finish
		w.waitForState("Running", w.submitCall(fnHangs, "running", "at the end", storedCall{AwaitsDelivery: true}))
	}
	backup := filepath.Join(dir, backupFile)
	runCommand(t, []string{
		"QUEUE_MEMBERS=" + formatMembers(s.Ports()), "QUEUE_SECRETS_DIR=" + filepath.Join(s.State, "secrets"),
	},
		filepath.Join(futureBinDir, "queue"), "backup", "--force", backup)
	report := inspectQueue(t, futureBinDir, backup)
	if report == nil {
		return
	}
	if shutdownMode == "killed" {
		killAll(t, s)
		_ = os.Remove(backup) // the "stopped" fixture already has a backup
	} else {
		s.Stop(syscall.SIGTERM)
	}

	index.Installation = report.Installation
	index.Functions = report.Functions
	index.Secrets = hashFiles(t, filepath.Join(s.State, "secrets"))
	index.Certificates = initContainerCerts(t, releaseBinDir, filepath.Join(dir, certsDir))
	if t.Failed() {
		return
	}
	indexJSON, err := json.MarshalIndent(index, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join("testdata", filepath.Base(releaseBinDir)[:7]+"-"+shutdownMode)
	if err := os.WriteFile(name+".json", append(indexJSON, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := packFixture(dir, name+".tar.zst"); err != nil {
		t.Fatal(err)
	}
}

// initContainerCerts runs `scaler certs init --dir` and returns the hashes of its files, or nil if the
// release lacks that option.
func initContainerCerts(t *testing.T, releaseBinDir, certs string) map[string]string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("`scaler certs init --dir` gives files to the users of containers: run this as root")
	}
	command := exec.CommandContext(t.Context(), filepath.Join(releaseBinDir, "scaler"), "certs", "init", "--dir", certs)
	// A release without --dir would look for a Kubernetes cluster. The minimal environment keeps it from
	// finding one.
	command.Env = []string{"TMPDIR=" + t.TempDir()}
	if output, err := command.CombinedOutput(); err != nil {
		t.Logf("no certificates for containers: %s", output)
		return nil
	}
	return hashFiles(t, certs)
}

// killAll kills all processes of the stack with SIGKILL, to simulate a power failure.
func killAll(t *testing.T, s *stack) {
	t.Helper()
	pids := []int{s.SupervisorPID()} // first, or it would restart the others
	for _, name := range s.Names("") {
		if pid := s.PID(name); pid != 0 { // PID 0 would signal the test's own process group
			pids = append(pids, pid)
		}
	}
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Errorf("killing %d: %v", pid, err)
		}
	}
	s.Stop(syscall.SIGKILL)
}

// fixtureWriter stores data in a stack and records it in the fixture's index.
type fixtureWriter struct {
	*stack
	*fixtureIndex
}

// submitCall enqueues an async call and returns its ID. The headers and target are distinctive, so that any
// loss shows.
func (w fixtureWriter) submitCall(function, name, body string, c storedCall) (id string) {
	w.t.Helper()
	c.Function = function
	c.Method = http.MethodPost
	c.Test = name
	c.Type = "application/x-" + function
	c.Target = "/" + name + "?text=%C3%A9%2Fx&name=" + name
	c.Body = digest(strings.NewReader(body))
	if c.Key != "" {
		c.Text = body
	}
	status, header, resp := w.send(c.Method, "/async-function/"+function+c.Target, body, c.requestHeaders())
	if status != http.StatusAccepted {
		w.t.Fatalf("storing %s of %s: %d %s", name, function, status, resp)
	}
	id = header.Get("SlimFaas-Element-Id")
	w.Calls[id] = c
	return id
}

// requestHeaders returns the headers with which the call is submitted.
func (c storedCall) requestHeaders() map[string]string {
	headers := map[string]string{"X-Test": c.Test, "Content-Type": c.Type}
	maps.Copy(headers, c.Headers)
	if c.Key != "" {
		headers["Idempotency-Key"] = c.Key
	}
	return headers
}

// waitForState waits until the calls are in the given state.
func (w fixtureWriter) waitForState(state string, ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		w.Eventually(30*time.Second, id+" is "+state, func() error {
			if got := w.callState(id); got != state {
				return fmt.Errorf("it is %s", got)
			}
			return nil
		})
	}
}

// storeAll stores calls in every state, a manually set replica count, job runs, values and files of the
// data API, and streams.
func (w fixtureWriter) storeAll() {
	w.t.Helper()
	withHeader := func(name, value string) storedCall { return storedCall{Headers: map[string]string{name: value}} }
	storedResultID := w.submitCall(fnStoresResult, "kept", "small", withHeader("SlimFaas-Keep-Result", "168h"))
	w.waitForState("Succeeded", storedResultID, w.submitCall(fnStoresResult, "gone", "small", storedCall{}))
	deadCallIDs := []string{
		w.submitCall(fnReturns400, "first", "refused", storedCall{}),
		w.submitCall(fnReturns400, "second", "refused, too", storedCall{}),
	}
	w.waitForState("Dead", deadCallIDs...)
	w.waitForState("Waiting", w.submitCall(fnReturns500, "again", "failed", storedCall{}))
	w.waitForState("Waiting", w.submitCall(fnNotReady, "delayed", "in a month", withHeader("SlimFaas-Delay", "720h")))
	w.waitForState("Running", w.submitCall(fnReturns202, "awaited", "call back", storedCall{}))
	cancelledID := w.submitCall(fnNotReady, "cancelled", "never", withHeader("SlimFaas-Delay", "700h"))
	if status, _, resp := w.send(http.MethodDelete, "/async-calls/"+cancelledID, "", nil); status != http.StatusNoContent {
		w.t.Fatalf("cancelling a call: %d %s", status, resp)
	}
	w.submitCall(fnNotReady, "keyed", "pay 17 euros", storedCall{Key: "order-17", AwaitsDelivery: true})
	callWithMaxAge := withHeader("SlimFaas-Max-Age", "8760h")
	callWithMaxAge.AwaitsDelivery = true
	w.submitCall(fnNotReady, "aged", "for a year", callWithMaxAge)
	w.submitCall(fnNotReady, "large", strings.Repeat("three MiB and a bit of text\n", 3<<20/28+1),
		storedCall{AwaitsDelivery: true})
	for n := range 8 {
		w.submitCall(fnNotReady, fmt.Sprint("waits-", n), strings.Repeat("text ", n), storedCall{AwaitsDelivery: true})
	}
	status, _, resp := w.send(http.MethodPut, "/scale/"+fnNotReady, `{"Replicas":1,"ForSeconds":2592000}`, nil)
	if status != http.StatusOK {
		w.t.Fatalf("scale request = %d %s, want 200", status, resp)
	}
	w.storeJobs()
	w.storeData()

	w.DeadLetters = len(deadCallIDs)
	w.storeStreams()
	_, _, result := w.send(http.MethodGet, "/async-calls/"+storedResultID+"/result", "", nil)
	c := w.Calls[storedResultID]
	c.Result = string(result)
	w.Calls[storedResultID] = c
	w.recordResponse("/dead-letters/" + fnReturns400)
	for id, c := range w.Calls {
		w.recordResponse("/async-calls/" + id)
		if !c.AwaitsDelivery { // never delivered in the test, so check its content through /details
			w.recordResponse("/async-calls/" + id + "/details")
		}
	}
	w.Eventually(20*time.Second, "the scale that was asked for is explained", func() error {
		explanation, _ := w.getJSON("/explain/" + fnNotReady).(map[string]any)
		facts, _ := explanation["Facts"].(map[string]any)
		override, _ := facts["Override"].(map[string]any)
		if override == nil {
			return fmt.Errorf("%v", explanation)
		}
		delete(override, "ForMs") // the remaining time varies
		w.Responses["/explain/"+fnNotReady] = map[string]any{"Facts": map[string]any{"Override": override}}
		return nil
	})
}

// storeJobs stores job runs and a schedule. It skips releases without jobs, which respond with 501 or 404.
func (w fixtureWriter) storeJobs() {
	w.t.Helper()
	asJSON := map[string]string{"Content-Type": "application/json"}
	post := func(path, body string) (id string) {
		status, _, resp := w.send(http.MethodPost, path, body, asJSON)
		var created struct{ ID string }
		if err := json.Unmarshal(resp, &created); err != nil ||
			status != http.StatusAccepted && status != http.StatusCreated {
			w.t.Fatalf("POST %s = %d %s, want 201 or 202 with JSON", path, status, resp)
		}
		return created.ID
	}
	if status, _, _ := w.send(http.MethodGet, "/jobs/status", "", nil); status != http.StatusOK {
		w.t.Logf("%s knows no jobs", w.WrittenBy)
		return
	}
	finishedRun := "/job/greet/" + post("/job/greet", `{"Args":["world"]}`)
	w.getJSON(finishedRun + "?wait=30s")
	w.recordResponse(finishedRun)
	w.recordResponse("/job/waits/" + post("/job/waits", `{}`))
	post("/job-schedules/greet",
		`{"Schedule":"30 2 29 2 *","TimeZone":"Europe/Paris","Args":["leap"],"Since":"2100-01-01T00:00:00Z"}`)
	w.recordResponse("/job-schedules/greet")
}

// storeData stores values and files. It skips releases without /data, which respond with 501.
func (w fixtureWriter) storeData() {
	w.t.Helper()
	if status, _, _ := w.send(http.MethodGet, "/data/sets", "", nil); status != http.StatusOK {
		w.t.Logf("%s keeps no data", w.WrittenBy)
		return
	}
	w.Data = map[string]string{}
	for path, content := range map[string]string{
		"sets/text": "some text", "sets/number": "41", "hashsets/empty": "", "files/small": "one part",
		"files/large": strings.Repeat("several parts\n", 50_000),
	} {
		collection, id, _ := strings.Cut(path, "/")
		if status, _, resp := w.send(http.MethodPost, "/data/"+collection+"?id="+id, content, nil); status != http.StatusOK {
			w.t.Fatalf("storing %s = %d %s, want 200", path, status, resp)
		}
		w.Data[path] = w.dataFingerprint(path)
	}
}

// dataFingerprint returns the ETag and the digest of a value or a file.
func (s *stack) dataFingerprint(path string) string {
	s.t.Helper()
	_, header, content := s.send(http.MethodGet, "/data/"+path, "", nil)
	return header.Get("ETag") + " " + digest(strings.NewReader(string(content)))
}

// recordResponse adds the response to GET path to the index. It drops what edges keep only in memory: the list of
// attempts, and the method and path of a finished call.
func (w fixtureWriter) recordResponse(path string) {
	w.t.Helper()
	resp := w.getJSON(path)
	if text, ok := resp.(string); ok {
		if strings.HasSuffix(path, "/details") && strings.HasPrefix(text, "404 ") {
			return // the release has no such route
		}
		w.t.Fatalf("GET %s: %s", path, text)
	}
	if fields, ok := resp.(map[string]any); ok {
		if _, hasAttempts := fields["Attempts"].([]any); hasAttempts {
			delete(fields, "Attempts")
		}
		if state := fields["State"]; state == "Succeeded" || state == "Cancelled" {
			delete(fields, "Method")
			delete(fields, "Path")
		}
	}
	w.Responses[path] = resp
}
