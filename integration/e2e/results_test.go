package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/callview"
)

// waysToSubmit are also the paths at which a function receives the calls.
var waysToSubmit = []string{"async-function", "stream", "webhook", "schedule", "job-callback", "prefer"}

// responseEnding is a function whose responses all end in one way.
type responseEnding struct {
	name         string
	settings     string // further fields of DefaultAsync
	response     string // raw; the connection closes after it
	staysOpen    bool
	wantError    string   // of the dead letter; empty if no attempt fails
	wantCallback []string // the ways to submit after which the call awaits a callback
}

const (
	acceptedResponse = "HTTP/1.1 202 Accepted\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
	halfOfLength     = "HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nhalf"
	halfOfChunks     = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n"
)

var responseEndings = []responseEnding{
	{name: "complete", response: "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 4\r\n\r\ndone"},
	{name: "accepted", response: acceptedResponse, wantCallback: []string{"async-function", "stream"}},
	{name: "calls-back", settings: `,"WaitForCallback":true`, response: acceptedResponse, wantCallback: waysToSubmit},
	{name: "never-calls-back", settings: `,"WaitForCallback":false`, response: acceptedResponse},
	{name: "short", response: halfOfLength, wantError: "closed"},
	{name: "broken-off", response: halfOfChunks, wantError: "closed"},
	{name: "late", settings: `,"HttpTimeout":2`, response: halfOfChunks, staysOpen: true, wantError: "within 2s"},
}

// endingServer is the replica of a responseEnding.
type endingServer struct {
	responseEnding
	isReady atomic.Bool
	callIDs sync.Map // by way to submit
}

func (s *endingServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/health" {
		if !s.isReady.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return
	}
	io.Copy(io.Discard, r.Body)
	s.callIDs.Store(r.URL.Path[1:], r.Header.Get("SlimFaas-Element-Id"))
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	io.WriteString(conn, s.response)
	if s.staysOpen {
		io.Copy(io.Discard, conn)
	}
}

// checkResult returns an error until the call that was submitted in this way has its expected result.
func (s *endingServer) checkResult(c *cluster.Cluster, way string) error {
	id, ok := s.callIDs.Load(way)
	if !ok {
		return errors.New("the function has not received it")
	}
	status, body, err := c.Get(0, fmt.Sprint("/async-calls/", id))
	call := callview.Status{State: "Succeeded", Tries: 1} // the call of a stream message is dropped when it succeeds
	if status != http.StatusNotFound || way != "stream" {
		if err := harness.CheckStatus(status, http.StatusOK, body, err); err != nil {
			return err
		}
		if err := json.Unmarshal(body, &call); err != nil {
			return err
		}
	}
	wantState, hasDetail := "Succeeded", true
	switch {
	case s.wantError != "":
		wantState = "Dead"
		hasDetail = call.LastError != nil && strings.Contains(*call.LastError, s.wantError)
	case slices.Contains(s.wantCallback, way):
		wantState = "Running"
		hasDetail = call.LastStatus != nil && *call.LastStatus == http.StatusAccepted
	}
	if call.State != wantState || call.Tries != 1 || !hasDetail {
		return fmt.Errorf("the call is %s, want %s after one attempt, with the error %q", body, wantState, s.wantError)
	}
	return nil
}

func TestResultOfEachKindOfCallForEachEndOfAResponse(t *testing.T) {
	parallelAfterSharedCluster(t)
	cron, activeSince := harness.ScheduleDueNow()
	var servers []*endingServer
	var functions []harness.Function
	jobsYAML := "jobs:\n"
	for _, ending := range responseEndings {
		s := &endingServer{responseEnding: ending}
		server := httptest.NewServer(s)
		t.Cleanup(server.Close)
		servers = append(servers, s)
		functions = append(functions, harness.Function{
			Name:     s.name,
			DebugURL: server.URL,
			Annotations: map[string]string{
				"Configuration":   `{"DefaultAsync":{"TimeoutRetries":[]` + s.settings + `}}`,
				"SubscribeStream": s.name,
				"Host":            s.name + ".example",
				"AsyncPaths":      "/webhook",
				"Schedules":       fmt.Sprintf(`[{"Schedule":%q,"Since":%q,"Path":"/schedule"}]`, cron, activeSince),
			},
		})
		jobsYAML += fmt.Sprintf(`  job-%[1]s:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public, SlimFaas/JobCallbackFunction: %[1]s/job-callback}
`, s.name)
	}
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: harness.NewRecords(t).FunctionsYAML(functions...),
		Extra:     jobsYAML,
	})
	jobs := harness.JobClient{T: t, Cluster: c}
	submit := func(path string, header http.Header) {
		status, body, err := c.Do(0, http.MethodPost, path, header, []byte("work"))
		if err := harness.CheckStatus(status, http.StatusAccepted, body, err); err != nil {
			t.Fatalf("POST %s: %v", path, err)
		}
	}
	for _, s := range servers {
		submit("/async-function/"+s.name+"/async-function", nil)
		submit("/publish-stream/"+s.name+"/stream", nil)
		harness.HostClient{T: t, Cluster: c, Host: s.name + ".example"}.Expect(http.StatusAccepted, "POST /webhook")
		submit("/function/"+s.name+"/prefer", http.Header{"Prefer": {"respond-async, wait=0"}}) // before it is ready
		s.isReady.Store(true)
		jobs.WaitForJob("job-" + s.name)
		jobs.StartRun("job-"+s.name, "{}")
	}
	for _, s := range servers {
		for _, way := range waysToSubmit {
			c.Eventually(30*time.Second, way+" to "+s.name+" has its result", func() error { return s.checkResult(c, way) })
		}
	}
}
