package integration

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/dialin"
)

// workerTimeout bounds the waits in worker tests that do not check timing.
const workerTimeout = time.Minute

// WorkerCluster wraps a cluster with helpers for tests of workers, which are functions that connect to an
// edge over a WebSocket.
type WorkerCluster struct {
	t *testing.T
	c *cluster.Cluster
}

// with returns a WorkerCluster for the same stack that reports failures to t.
func (w WorkerCluster) with(t *testing.T) WorkerCluster { return WorkerCluster{t, w.c.With(t)} }

// workerURL returns the WebSocket URL at which workers connect to an edge.
func (w WorkerCluster) workerURL(edge int) string {
	return fmt.Sprintf("ws://127.0.0.1:%d/ws", w.c.Ports()[fmt.Sprintf("edge-%d", edge)]["websocket"])
}

// edgeURLs returns a function for dialin.Config.URL that cycles through the given edges.
func (w WorkerCluster) edgeURLs(edges ...int) func() string {
	urls, turn := make([]string, len(edges)), -1
	for i, edge := range edges {
		urls[i] = w.workerURL(edge)
	}
	return func() string {
		turn++
		return urls[turn%len(urls)]
	}
}

// dialWorker starts a worker without waiting for its registration. When the test ends, it stops the worker
// and reports any protocol violations that the worker saw.
func (w WorkerCluster) dialWorker(c dialin.Config) *dialin.Worker {
	c.Pause = cmp.Or(c.Pause, 100*time.Millisecond)
	worker := dialin.Start(c)
	w.t.Cleanup(func() {
		worker.Stop()
		if len(worker.History().Faults) > 0 {
			w.t.Errorf("a real client of %s would break: %q", c.Name, worker.History().Faults)
		}
	})
	return worker
}

// waitForWorker waits until the worker's history satisfies cond, and returns that history.
func (w WorkerCluster) waitForWorker(worker *dialin.Worker, what string, cond func(dialin.History) bool) dialin.History {
	w.t.Helper()
	var h dialin.History
	w.c.Eventually(workerTimeout, what, func() error {
		h = worker.History()
		if !cond(h) {
			return fmt.Errorf("%+v", h)
		}
		return nil
	})
	return h
}

// startWorker starts a worker and waits until every edge has a ready worker of its function.
func (w WorkerCluster) startWorker(c dialin.Config) *dialin.Worker {
	w.t.Helper()
	worker := w.dialWorker(c)
	if h := w.waitForRegistration(worker); h.Refusal != "" {
		w.t.Fatalf("%s was refused: %s", c.Name, h.Refusal)
	}
	w.waitForReadyWorkers(c.Name, func(n int) bool { return n > 0 })
	return worker
}

// waitForRegistration waits until the worker's registration has been accepted or rejected.
func (w WorkerCluster) waitForRegistration(worker *dialin.Worker) dialin.History {
	w.t.Helper()
	return w.waitForWorker(worker, "the registration gets a response", func(h dialin.History) bool {
		return h.Connected || h.Refusal != ""
	})
}

// wantRejected starts a worker and checks that its registration is rejected with an error that contains want.
func (w WorkerCluster) wantRejected(c dialin.Config, want string) {
	w.t.Helper()
	if h := w.waitForRegistration(w.dialWorker(c)); !strings.Contains(h.Refusal, want) {
		w.t.Errorf("the worker %q has %+v, want a refusal with %q", c.Name, h, want)
	}
}

// waitForReadyWorkers waits until ok accepts the number of the function's ready workers on every edge.
func (w WorkerCluster) waitForReadyWorkers(function string, ok func(int) bool) {
	w.t.Helper()
	for edge := range w.c.Names("edge-") {
		w.c.Eventually(workerTimeout, "the workers of "+function+" are listed", func() error {
			var s struct {
				NumberReady int
				PodType     string
			}
			_, body, err := w.c.Get(edge, "/status-function/"+function)
			if err != nil || json.Unmarshal(body, &s) != nil || s.PodType != "WebSocket" || !ok(s.NumberReady) {
				return fmt.Errorf("edge %d: %s %w", edge, body, err)
			}
			return nil
		})
	}
}

// hasReconnected reports whether a worker is connected after its second registration.
func hasReconnected(h dialin.History) bool { return h.Connected && h.Registered == 2 }

// wantStatus sends a request to an edge and fails the test unless the response has the given status. It
// returns the response's header and body.
func (w WorkerCluster) wantStatus(edge int, method, path string, body []byte, status int) (http.Header, string) {
	w.t.Helper()
	got, header, respBody, err := w.c.Send(edge, method, path, nil, body)
	if err != nil || got != status {
		w.t.Fatalf("%s %s at edge %d: %d %.400s %v, want %d", method, path, edge, got, respBody, err, status)
	}
	return header, string(respBody)
}

// enqueue submits an async call and returns its id. path starts with the function's name.
func (w WorkerCluster) enqueue(edge int, path string, body []byte) (id string) {
	w.t.Helper()
	header, _ := w.wantStatus(edge, http.MethodPost, "/async-function/"+path, body, http.StatusAccepted)
	return header.Get("SlimFaas-Element-Id")
}

// waitForCallState waits until an async call has the given state, and returns its status.
func (w WorkerCluster) waitForCallState(id, state string) (s CallStatus) {
	w.t.Helper()
	w.c.Eventually(workerTimeout, "the call is "+state, func() error {
		_, body, err := w.c.Get(0, "/async-calls/"+id)
		if err != nil || json.Unmarshal(body, &s) != nil || s.State != state {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
	return s
}

// receive returns the next value from a channel, or fails the test after workerTimeout.
func receive[T any](t *testing.T, from <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-time.After(workerTimeout):
		t.Fatal("timed out waiting for a value on the channel")
	}
	return v
}

// workerConfig returns the JSON configuration for a worker's registration. configuration is the value of
// SlimFaas/Configuration, and more holds additional JSON fields.
func workerConfig(configuration string, more ...string) string {
	return "{" + strings.Join(append(more, fmt.Sprintf(`"configuration":%q`, configuration)), ",") + "}"
}

// echoHandler responds to a sync call with the request body.
func echoHandler(x *dialin.Exchange) { _, _ = io.Copy(x, x) }

// TestWorkers checks workers, their callers and external clients on three edges that use TLS between each
// other.
func TestWorkers(t *testing.T) {
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte("partner "+partnerKey+"\nci "+ciKey+"\n"), 0o600))
	w := WorkerCluster{t, cluster.Start(t, cluster.Options{
		Queues: 1, Edges: 3, Functions: NewRecords(t).functionsYAML(Function{name: "deployed"}),
		Env: []string{
			"SLIMFAAS_LOCAL_TLS=true", "EDGE_INTERNAL_CIDRS=127.0.0.1", "EDGE_ACCESS_LOG=true",
			"EDGE_API_KEYS_FILE=" + keys, "EDGE_WORKERS=partner=billing,partner=reports-*",
		},
		Extra: fmt.Sprintf(`jobs:
  batch:
    command: [%q]
    annotations: {SlimFaas/Job: "true"}
    environment: {SLIMFAAS_FUNCTION_NAME: fibonacci-batch-ws, SLIMFAAS_SUBSCRIBE_EVENTS: "Public:fibo-public"}
`, filepath.Join(cluster.Bin(), "demo-function")),
	})}
	for name, run := range map[string]func(WorkerCluster){
		"sync calls": testWorkerSyncCalls, "async calls and events": testWorkerAsyncCallsAndEvents, "callbacks": testWorkerCallbacks,
		"large bodies": testWorkerLargeBodies, "broken responses": testWorkerBrokenResponses, "absence": testCallsWaitForAbsentWorker,
		"a job": testJobRunAsWorker, "limits": testWorkerConcurrencyLimits, "blocked": testBlockedWorker, "cut off": testWorkerPacketLoss,
		"refusals": testRejectedRegistrations, "bad messages": testInvalidWorkerMessages, "no registration": testRegistrationTimeout,
		"too large": testWorkerMessageSizeLimit, "from outside": func(w WorkerCluster) { testExternalWorkers(w, keys) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(w.with(t))
		})
	}
}

func testWorkerSyncCalls(w WorkerCluster) {
	worker := w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "Mirror", Sync: func(x *dialin.Exchange) {
		body, _ := io.ReadAll(x)
		x.Start(201, `{"x-seen":["a","b"],"Content-Type":"text/plain","SlimFaas-Outcome":["gone"]}`)
		_, _ = fmt.Fprintf(x, "%s %s %s %q %q %s",
			x.Method, x.Path, x.Query, x.Headers["Content-Length"], x.Headers["Host"], body)
	}})
	for edge := range 3 {
		host := strings.TrimPrefix(w.c.URL(edge), "http://")
		header, got := w.wantStatus(edge, http.MethodGet, "/function/MIRROR/api/do?a=b", nil, 201)
		if want := fmt.Sprintf(`GET api/do ?a=b [] [%q] `, host); got != want ||
			!slices.Equal(header["X-Seen"], []string{"a", "b"}) || header.Get("Content-Type") != "text/plain" {
			w.t.Errorf("edge %d: %q with %v, want %q", edge, got, header, want)
		}
		_, got = w.wantStatus(edge, http.MethodPost, "/function/mirror", []byte("cat"), 201)
		if got != fmt.Sprintf(`POST   ["3"] [%q] cat`, host) {
			w.t.Errorf("edge %d: %q", edge, got)
		}
		w.wantStatus(edge, http.MethodHead, "/function/mirror/", nil, 201)
		// A caller cannot make a sync call look like an async call.
		forged := http.Header{"SlimFaas-Element-Id": {"x"}, "Slimfaas-Event": {"x"}}
		if status, body, err := w.c.Do(edge, http.MethodGet, "/function/mirror/", forged, nil); status != 201 {
			w.t.Errorf("with forged marks: %d %s %v", status, body, err)
		}
	}
	must(w.t, worker.Send(websocket.TextMessage, []byte(`{"type":5,"correlationId":"p","payload":null}`)))
	w.waitForWorker(worker, "the ping gets a response", func(h dialin.History) bool { return h.Pongs == 1 })
	w.wantStatus(1, http.MethodPost, "/wake-function/mirror", nil, http.StatusNoContent)
	if _, got := w.wantStatus(1, http.MethodGet, "/explain/mirror", nil, 200); !strings.Contains(got, "which dial in") {
		w.t.Errorf("explain: %s", got)
	}
	if out, err := runEdgeClient(w.t, w.c.URL(2), "", "ls"); err != nil || !strings.Contains(out, "mirror") {
		w.t.Errorf("ls: %s %v", out, err)
	}
	// The local stack's public port accepts workers too.
	w.startWorker(dialin.Config{URL: func() string { return "ws" + w.c.URL(1)[len("http"):] + "/ws" }, Name: "entry"})
	w.wantStatus(0, http.MethodGet, "/function/entry/", nil, 500)
}

func testWorkerAsyncCallsAndEvents(w WorkerCluster) {
	calls, events := make(chan dialin.Call, 10), make(chan dialin.Call, 10)
	for edge := range 2 {
		w.startWorker(dialin.Config{
			URL: w.edgeURLs(edge), Name: "later", Event: func(c dialin.Call) { events <- c },
			Configuration: workerConfig(`{"DefaultAsync":{"TimeoutRetries":[0]}}`, `"subscribeEvents":["a b,c"]`),
			Async: func(c dialin.Call) int {
				calls <- c
				return cmp.Or(map[string]int{"fail": 500, "bad": 400}[c.Path], 200)
			},
		})
	}
	w.waitForReadyWorkers("later", exactly(2))
	for edge, body := range [][]byte{nil, {0, 255, 254}, bytes.Repeat([]byte("x"), 100_001)} {
		id := w.enqueue(edge, "later/api/do?a=b", body)
		if c := receive(w.t, calls); c.ElementID != id || c.Method != "POST" || c.Path != "api/do" || c.Query != "?a=b" ||
			!bytes.Equal(c.Body, body) || c.TryNumber != 0 || c.IsLastTry {
			w.t.Errorf("edge %d: the worker got %.300s", edge, fmt.Sprintf("%+v", c))
		}
		w.waitForCallState(id, "Succeeded")
		w.wantStatus(edge, http.MethodPost, "/publish-event/a%20b,c/x?y", body, http.StatusNoContent)
		for range 2 {
			e := receive(w.t, events)
			if e.EventName != "a b,c" || e.Path != "x" || e.Query != "?y" || !bytes.Equal(e.Body, body) {
				w.t.Errorf("edge %d: the event is %.300s", edge, fmt.Sprintf("%+v", e))
			}
		}
	}
	w.waitForCallState(w.enqueue(2, "later/fail", nil), "Dead")
	if first, last := receive(w.t, calls), receive(w.t, calls); first.IsLastTry || !last.IsLastTry || last.TryNumber != 1 {
		w.t.Errorf("the attempts are %+v and %+v", first, last)
	}
	if s := w.waitForCallState(w.enqueue(2, "later/bad", nil), "Dead"); s.Tries != 1 {
		w.t.Errorf("a 400 was retried: %+v", s)
	}
}

// testWorkerCallbacks checks that a deferred result is accepted on the same connection, and also at another
// edge while the call waits for its next attempt.
func testWorkerCallbacks(w WorkerCluster) {
	calls := make(chan dialin.Call, 10)
	worker := w.startWorker(dialin.Config{
		URL: w.edgeURLs(0, 1), Name: "patient", Configuration: workerConfig(`{"DefaultAsync":{"TimeoutRetries":[3600]}}`),
		Async: func(c dialin.Call) int { calls <- c; return 202 },
	})
	unrelated := w.startWorker(dialin.Config{URL: w.edgeURLs(2), Name: "meddler"})
	same := w.enqueue(2, "patient/", nil)
	must(w.t, worker.Callback(receive(w.t, calls).ElementID, 200))
	w.waitForCallState(same, "Succeeded")

	interrupted := w.enqueue(2, "patient/", nil)
	receive(w.t, calls)
	worker.Drop()
	w.waitForCallState(interrupted, "Waiting")
	w.waitForWorker(worker, "the worker is at another edge", hasReconnected)
	must(w.t, unrelated.Callback(interrupted, 201))
	must(w.t, worker.Callback(interrupted, 500))
	must(w.t, worker.Callback(interrupted, 200))
	if s := w.waitForCallState(interrupted, "Succeeded"); s.Tries != 1 || *s.LastStatus != 200 {
		w.t.Errorf("the call is %+v with status %d", s, *s.LastStatus)
	}

	// While the attempt is running on one worker, another connection reports its failure.
	failed := w.enqueue(2, "patient/", nil)
	receive(w.t, calls)
	other := w.startWorker(dialin.Config{URL: w.edgeURLs(2), Name: "patient", Configuration: worker.Configuration})
	must(w.t, other.Callback(failed, 404))
	w.waitForCallState(failed, "Dead")
}

func testWorkerLargeBodies(w WorkerCluster) {
	waits := make(chan *dialin.Exchange, 1)
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "bulk", Sync: func(x *dialin.Exchange) {
		switch x.Path {
		case "wait":
			waits <- x
			<-x.Cancelled
		case "early":
			x.Start(403, "{}")
		default:
			body, _ := io.ReadAll(x)
			_, _ = x.Write(body)
		}
	}})
	body, _ := io.ReadAll(NewPatternReader(10_000_000))
	var wg sync.WaitGroup
	for edge := range 2 {
		wg.Go(func() {
			status, got, err := w.c.Do(edge, http.MethodPost, "/function/bulk/", nil, body)
			if status != 200 || sha256.Sum256(got) != sha256.Sum256(body) {
				w.t.Errorf("edge %d: %d with %d bytes, %v", edge, status, len(got), err)
			}
		})
	}
	wg.Wait()
	for edge := range 2 {
		address := strings.TrimPrefix(w.c.URL(edge), "http://")
		unfinished := "POST /function/bulk/early HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\nabc"
		if status := rawStatus(w.t, address, unfinished); status != 403 {
			w.t.Errorf("edge %d: a response before the end of the body is %d", edge, status)
		}
		caller := dialRaw(w.t, address, "GET /function/bulk/wait HTTP/1.1\r\nHost: localhost\r\n\r\n")
		x := receive(w.t, waits)
		_ = caller.Close()
		receive(w.t, x.Cancelled)
	}
}

// testWorkerBrokenResponses checks that no caller mistakes a broken response for a complete one, or waits
// beyond the timeout.
func testWorkerBrokenResponses(w WorkerCluster) {
	w.startWorker(dialin.Config{
		URL: w.edgeURLs(0), Name: "shaky", Configuration: workerConfig(`{"DefaultSync":{"HttpTimeout":3}}`),
		Sync: func(x *dialin.Exchange) {
			x.Mute = true
			switch x.Path {
			case "falls-silent":
				_, _ = x.Write([]byte("a"))
			case "gives-up-late":
				_, _ = x.Write([]byte("a"))
				_ = x.Send(0x30, nil)
			case "short":
				x.Start(200, `{"Content-Length":["5"]}`)
				_, _ = x.Write([]byte("a"))
				x.Mute = false
			case "gives-up":
				_ = x.Send(0x30, nil)
			case "splits":
				x.Start(200, `{"A":["b\r\nSet-Cookie: c"]}`)
				x.Mute = false
			}
		},
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	for edge := range 2 {
		for path, want := range map[string]int{
			"falls-silent": 0, "gives-up-late": 0, "short": 0, "gives-up": 502, "splits": 502, "never": 504,
		} {
			wg.Go(func() {
				start := time.Now()
				status, body, err := w.c.Do(edge, http.MethodPost, "/function/shaky/"+path, nil, nil)
				if want == 0 && err == nil || want != 0 && status != want || time.Since(start) > workerTimeout {
					w.t.Errorf("%s at edge %d: %d %s %v after %v", path, edge, status, body, err, time.Since(start))
				}
			})
		}
	}
}

// testCallsWaitForAbsentWorker checks that calls wait for the next worker, which may have a different
// configuration.
func testCallsWaitForAbsentWorker(w WorkerCluster) {
	w.startWorker(dialin.Config{URL: w.edgeURLs(0), Name: "absent"}).Stop()
	w.waitForReadyWorkers("absent", exactly(0))
	if _, list := w.wantStatus(1, http.MethodGet, "/status-functions", nil, 200); strings.Contains(list, "absent") {
		w.t.Errorf("a function that cannot be woken is listed, so a client would wait for it: %s", list)
	}
	id, result := w.enqueue(1, "absent/", nil), make(chan string, 1)
	go func() {
		status, body, err := w.c.Do(1, http.MethodPost, "/function/absent/", nil, []byte("back"))
		result <- fmt.Sprint(status, " ", string(body), " ", err)
	}()
	w.c.Eventually(workerTimeout, "the sync call waits", func() error {
		if _, body, _ := w.c.Get(1, "/metrics"); !strings.Contains(string(body), `parked{function="absent"} 1`) {
			return errNotYet
		}
		return nil
	})
	w.startWorker(dialin.Config{
		URL: w.edgeURLs(2), Name: "absent", Configuration: `{"numberParallelRequest":3}`,
		Sync: echoHandler, Async: func(dialin.Call) int { return 200 },
	})
	if got := receive(w.t, result); got != "200 back <nil>" {
		w.t.Errorf("the call that waited got %s", got)
	}
	w.waitForCallState(id, "Succeeded")
}

func testJobRunAsWorker(w WorkerCluster) {
	jobs := JobClient(w)
	jobs.waitForJob("batch")
	run := jobs.startRun("batch", `{"Args":["--ws-mode"]}`)
	w.waitForReadyWorkers("fibonacci-batch-ws", exactly(1))
	_, got := w.wantStatus(1, http.MethodPost, "/function/fibonacci-batch-ws/", []byte(`{"n":10}`), 200)
	if !strings.Contains(got, `"fibonacci":55`) {
		w.t.Errorf("the demo responds %s", got)
	}
	w.waitForCallState(w.enqueue(2, "fibonacci-batch-ws/", []byte("10")), "Succeeded")
	w.wantStatus(2, http.MethodPost, "/publish-event/fibo-public/", []byte("hello"), http.StatusNoContent)
	w.c.Eventually(workerTimeout, "the run prints the event", func() error {
		_, log, err := w.c.Get(0, "/job/batch/"+run+"/logs")
		if !strings.Contains(string(log), "event fibo-public: hello") {
			return fmt.Errorf("%s %w", log, err)
		}
		return nil
	})
}
