package e2e

import (
	"bytes"
	"cmp"
	"crypto/sha256"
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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestWorkers checks workers, their callers and external clients on three edges that use TLS between each
// other.
func TestWorkers(t *testing.T) {
	keysFile := filepath.Join(t.TempDir(), "keys")
	harness.Must(t, os.WriteFile(keysFile, []byte("partner "+harness.PartnerAPIKey+"\nci "+ciAPIKey+"\n"), 0o600))
	w := harness.WorkerCluster{
		T: t,
		Cluster: cluster.Start(t, cluster.Options{
			Queues:    1,
			Edges:     3,
			Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "deployed"}),
			Env: []string{
				"SLIMFAAS_LOCAL_TLS=true", "EDGE_INTERNAL_CIDRS=127.0.0.1", "EDGE_ACCESS_LOG=true",
				"EDGE_API_KEYS_FILE=" + keysFile, "EDGE_WORKERS=partner=billing,partner=reports-*",
			},
			Extra: fmt.Sprintf(`jobs:
  batch:
    command: [%q]
    annotations: {SlimFaas/Job: "true"}
    environment: {SLIMFAAS_FUNCTION_NAME: fibonacci-batch-ws, SLIMFAAS_SUBSCRIBE_EVENTS: "Public:fibo-public"}
`, filepath.Join(cluster.Bin(), "demo-function")),
		}),
	}
	// With the race detector, these two use so much CPU time that writes beside them would time out.
	t.Run("large bodies", func(t *testing.T) { testWorkerLargeBodies(w.With(t)) })
	t.Run("message size limit", func(t *testing.T) { testWorkerMessageSizeLimit(w.With(t)) })
	for name, run := range map[string]func(harness.WorkerCluster){
		"sync calls": testWorkerSyncCalls, "async calls and events": testWorkerAsyncCallsAndEvents,
		"callbacks":           testWorkerCallbacks,
		"broken responses":    testWorkerBrokenResponses,
		"no worker connected": testCallsWaitForAbsentWorker,
		"job run as a worker": testJobRunAsWorker, "concurrency limits": testWorkerConcurrencyLimits,
		"blocked worker":         testBlockedWorker,
		"packet loss":            testWorkerPacketLoss,
		"rejected registrations": testRejectedRegistrations, "bad messages": testInvalidWorkerMessages,
		"no registration":  testRegistrationTimeout,
		"external workers": func(w harness.WorkerCluster) { testExternalWorkers(w, keysFile) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(w.With(t))
		})
	}
}

func testWorkerSyncCalls(w harness.WorkerCluster) {
	worker := w.StartWorker(dialin.Config{
		URL:  w.RoundRobinURLs(0),
		Name: "Mirror",
		Sync: func(exchange *dialin.Exchange) {
			body, _ := io.ReadAll(exchange)
			exchange.Start(201, `{"x-seen":["a","b"],"Content-Type":"text/plain","SlimFaas-Outcome":["gone"]}`)
			_, _ = fmt.Fprintf(exchange, "%s %s %s %q %q %s",
				exchange.Method, exchange.Path, exchange.Query, exchange.Headers["Content-Length"], exchange.Headers["Host"], body)
		},
	})
	for edge := range 3 {
		host := strings.TrimPrefix(w.Cluster.URL(edge), "http://")
		header, got := w.ExpectStatus(edge, http.MethodGet, "/function/MIRROR/api/do?a=b", nil, 201)
		if want := fmt.Sprintf(`GET api/do ?a=b [] [%q] `, host); got != want ||
			!slices.Equal(header["X-Seen"], []string{"a", "b"}) || header.Get("Content-Type") != "text/plain" {
			w.T.Errorf("edge %d: %q with %v, want %q", edge, got, header, want)
		}
		_, got = w.ExpectStatus(edge, http.MethodPost, "/function/mirror", []byte("cat"), 201)
		if want := fmt.Sprintf(`POST   ["3"] [%q] cat`, host); got != want {
			w.T.Errorf("edge %d: the worker's response = %q, want %q", edge, got, want)
		}
		w.ExpectStatus(edge, http.MethodHead, "/function/mirror/", nil, 201)
		// A caller cannot make a sync call look like an async call.
		forgedHeader := http.Header{"SlimFaas-Element-Id": {"x"}, "Slimfaas-Event": {"x"}}
		if status, body, err := w.Cluster.Do(edge, http.MethodGet, "/function/mirror/", forgedHeader, nil); status != 201 {
			w.T.Errorf("with forged marks: %d %s %v", status, body, err)
		}
	}
	harness.Must(w.T, worker.Send(websocket.TextMessage, []byte(`{"type":5,"correlationId":"p","payload":null}`)))
	w.WaitForWorker(worker, "the ping gets a response", func(h dialin.History) bool { return h.Pongs == 1 })
	w.ExpectStatus(1, http.MethodPost, "/wake-function/mirror", nil, http.StatusNoContent)
	status, explanation, err := doWhenAvailable(w.Cluster, 1, http.MethodGet, "/explain/mirror", nil)
	if status != http.StatusOK || !strings.Contains(string(explanation), "WebSocket workers") {
		w.T.Errorf(`explanation = %d %s, %v, want 200 with "WebSocket workers"`, status, explanation, err)
	}
	if out, err := harness.RunEdgeClient(w.T, w.Cluster.URL(2), "", "ls"); err != nil || !strings.Contains(out, "mirror") {
		w.T.Errorf("output of ls = %s, %v, want mirror in it", out, err)
	}
	// The local stack's public port accepts workers too.
	w.StartWorker(dialin.Config{
		URL: func() string {
			return "ws" + w.Cluster.URL(1)[len("http"):] + "/ws"
		},
		Name: "entry",
	})
	w.ExpectStatus(0, http.MethodGet, "/function/entry/", nil, 500)
}

func testWorkerAsyncCallsAndEvents(w harness.WorkerCluster) {
	calls, events := make(chan dialin.Call, 10), make(chan dialin.Call, 10)
	for edge := range 2 {
		w.StartWorker(dialin.Config{
			URL:           w.RoundRobinURLs(edge),
			Name:          "later",
			Event:         func(c dialin.Call) { events <- c },
			Configuration: harness.WorkerConfig(`{"DefaultAsync":{"TimeoutRetries":[0]}}`, `"subscribeEvents":["a b,c"]`),
			Async: func(c dialin.Call) int {
				calls <- c
				return cmp.Or(map[string]int{"fail": 500, "bad": 400}[c.Path], 200)
			},
		})
	}
	w.WaitForReadyWorkers("later", harness.Exactly(2))
	for edge, body := range [][]byte{nil, {0, 255, 254}, bytes.Repeat([]byte("x"), 100_001)} {
		id := w.Enqueue(edge, "later/api/do?a=b", body)
		if c := harness.Receive(w.T, calls); c.ElementID != id || c.Method != "POST" || c.Path != "api/do" ||
			c.Query != "?a=b" ||
			!bytes.Equal(c.Body, body) || c.TryNumber != 0 || c.IsLastTry {
			w.T.Errorf("edge %d: the worker got %.300s", edge, fmt.Sprintf("%+v", c))
		}
		w.WaitForCallState(id, "Succeeded")
		w.ExpectStatus(edge, http.MethodPost, "/publish-event/a%20b,c/x?y", body, http.StatusNoContent)
		for range 2 {
			e := harness.Receive(w.T, events)
			if e.EventName != "a b,c" || e.Path != "x" || e.Query != "?y" || !bytes.Equal(e.Body, body) {
				w.T.Errorf("edge %d: the event is %.300s", edge, fmt.Sprintf("%+v", e))
			}
		}
	}
	w.WaitForCallState(w.Enqueue(2, "later/fail", nil), "Dead")
	if first, last := harness.Receive(w.T, calls), harness.Receive(w.T, calls); first.IsLastTry || !last.IsLastTry ||
		last.TryNumber != 1 {
		w.T.Errorf("the attempts are %+v and %+v", first, last)
	}
	if s := w.WaitForCallState(w.Enqueue(2, "later/bad", nil), "Dead"); s.Tries != 1 {
		w.T.Errorf("a 400 was retried: %+v", s)
	}
}

// testWorkerCallbacks checks that a deferred result is accepted on the same connection, and also at another
// edge while the call waits for its next attempt.
func testWorkerCallbacks(w harness.WorkerCluster) {
	calls := make(chan dialin.Call, 10)
	worker := w.StartWorker(dialin.Config{
		URL:           w.RoundRobinURLs(0, 1),
		Name:          "patient",
		Configuration: harness.WorkerConfig(`{"DefaultAsync":{"TimeoutRetries":[3600]}}`),
		Async:         func(c dialin.Call) int { calls <- c; return 202 },
	})
	unrelatedWorker := w.StartWorker(dialin.Config{URL: w.RoundRobinURLs(2), Name: "meddler"})
	sameConnCallID := w.Enqueue(2, "patient/", nil)
	harness.Must(w.T, worker.Callback(harness.Receive(w.T, calls).ElementID, 200))
	w.WaitForCallState(sameConnCallID, "Succeeded")

	interruptedCallID := w.Enqueue(2, "patient/", nil)
	harness.Receive(w.T, calls)
	worker.Drop()
	w.WaitForCallState(interruptedCallID, "Waiting")
	w.WaitForWorker(worker, "the worker is at another edge", harness.HasReconnected)
	harness.Must(w.T, unrelatedWorker.Callback(interruptedCallID, 201))
	harness.Must(w.T, worker.Callback(interruptedCallID, 500))
	harness.Must(w.T, worker.Callback(interruptedCallID, 200))
	if s := w.WaitForCallState(interruptedCallID, "Succeeded"); s.Tries != 1 || *s.LastStatus != 200 {
		w.T.Errorf("the call is %+v with status %d", s, *s.LastStatus)
	}

	// While the attempt is running on one worker, another connection reports its failure.
	failedCallID := w.Enqueue(2, "patient/", nil)
	harness.Receive(w.T, calls)
	secondWorker := w.StartWorker(dialin.Config{
		URL:           w.RoundRobinURLs(2),
		Name:          "patient",
		Configuration: worker.Configuration,
	})
	harness.Must(w.T, secondWorker.Callback(failedCallID, 404))
	w.WaitForCallState(failedCallID, "Dead")
}

func testWorkerLargeBodies(w harness.WorkerCluster) {
	waitingExchanges := make(chan *dialin.Exchange, 1)
	w.StartWorker(dialin.Config{
		URL:  w.RoundRobinURLs(0),
		Name: "bulk",
		Sync: func(exchange *dialin.Exchange) {
			switch exchange.Path {
			case "wait":
				waitingExchanges <- exchange
				<-exchange.Cancelled
			case "early":
				exchange.Start(403, "{}")
			default:
				body, _ := io.ReadAll(exchange)
				_, _ = exchange.Write(body)
			}
		},
	})
	body, _ := io.ReadAll(harness.NewPatternReader(10_000_000))
	var wg sync.WaitGroup
	for edge := range 2 {
		wg.Go(func() {
			status, got, err := w.Cluster.Do(edge, http.MethodPost, "/function/bulk/", nil, body)
			if status != 200 || sha256.Sum256(got) != sha256.Sum256(body) {
				w.T.Errorf("edge %d: %d with %d bytes, %v", edge, status, len(got), err)
			}
		})
	}
	wg.Wait()
	for edge := range 2 {
		address := strings.TrimPrefix(w.Cluster.URL(edge), "http://")
		incompleteRequest := "POST /function/bulk/early HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\nabc"
		if status := harness.SendRawRequest(w.T, address, incompleteRequest); status != 403 {
			w.T.Errorf("edge %d: a response before the end of the body is %d", edge, status)
		}
		caller := harness.DialRaw(w.T, address, "GET /function/bulk/wait HTTP/1.1\r\nHost: localhost\r\n\r\n")
		exchange := harness.Receive(w.T, waitingExchanges)
		_ = caller.Close()
		harness.Receive(w.T, exchange.Cancelled)
	}
}

// testWorkerBrokenResponses checks that no caller mistakes a broken response for a complete one, or waits
// beyond the timeout.
func testWorkerBrokenResponses(w harness.WorkerCluster) {
	config := dialin.Config{
		URL:  w.RoundRobinURLs(0),
		Name: "shaky",
		Sync: func(exchange *dialin.Exchange) {
			exchange.Mute = true
			switch exchange.Path {
			case "falls-silent":
				_, _ = exchange.Write([]byte("a"))
			case "gives-up-late":
				_, _ = exchange.Write([]byte("a"))
				_ = exchange.Send(0x30, nil)
			case "short":
				exchange.Start(200, `{"Content-Length":["5"]}`)
				_, _ = exchange.Write([]byte("a"))
				exchange.Mute = false
			case "gives-up":
				_ = exchange.Send(0x30, nil)
			case "splits":
				exchange.Start(200, `{"A":["b\r\nSet-Cookie: c"]}`)
				exchange.Mute = false
			}
		},
	}
	w.StartWorker(config)
	config.Name = "impatient" // for the calls that only the timeout can end
	config.Configuration = harness.WorkerConfig(`{"DefaultSync":{"HttpTimeout":3}}`)
	w.StartWorker(config)
	var wg sync.WaitGroup
	defer wg.Wait()
	for edge := range 2 {
		for path, want := range map[string]int{
			"shaky/gives-up-late": 0, "shaky/short": 0, "shaky/gives-up": 502, "shaky/splits": 502,
			"impatient/falls-silent": 0, "impatient/never": 504,
		} {
			wg.Go(func() {
				start := time.Now()
				status, body, err := w.Cluster.Do(edge, http.MethodPost, "/function/"+path, nil, nil)
				if (want == 0 && err == nil) || (want != 0 && status != want) || time.Since(start) > harness.WorkerTimeout {
					w.T.Errorf("%s at edge %d: %d %s %v after %v", path, edge, status, body, err, time.Since(start))
				}
			})
		}
	}
}

// testCallsWaitForAbsentWorker checks that calls wait for the next worker, which may have a different
// configuration.
func testCallsWaitForAbsentWorker(w harness.WorkerCluster) {
	w.StartWorker(dialin.Config{URL: w.RoundRobinURLs(0), Name: "absent"}).Stop()
	w.WaitForReadyWorkers("absent", harness.Exactly(0))
	if _, list := w.ExpectStatus(1, http.MethodGet, "/status-functions", nil, 200); strings.Contains(list, "absent") {
		w.T.Errorf("a function that cannot be woken is listed, so a client would wait for it: %s", list)
	}
	id, result := w.Enqueue(1, "absent/", nil), make(chan string, 1)
	go func() {
		status, body, err := w.Cluster.Do(1, http.MethodPost, "/function/absent/", nil, []byte("back"))
		result <- fmt.Sprint(status, " ", string(body), " ", err)
	}()
	w.Cluster.Eventually(harness.WorkerTimeout, "the sync call waits", func() error {
		if _, body, _ := w.Cluster.Get(1, "/metrics"); !strings.Contains(string(body), `parked{function="absent"} 1`) {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	w.StartWorker(dialin.Config{
		URL:           w.RoundRobinURLs(2),
		Name:          "absent",
		Configuration: `{"numberParallelRequest":3}`,
		Sync:          harness.EchoHandler,
		Async:         func(dialin.Call) int { return 200 },
	})
	if got := harness.Receive(w.T, result); got != "200 back <nil>" {
		w.T.Errorf("the call that waited got %s", got)
	}
	w.WaitForCallState(id, "Succeeded")
}

func testJobRunAsWorker(w harness.WorkerCluster) {
	jobs := harness.JobClient(w)
	jobs.WaitForJob("batch")
	run := jobs.StartRun("batch", `{"Args":["--ws-mode"]}`)
	w.WaitForReadyWorkers("fibonacci-batch-ws", harness.Exactly(1))
	_, got := w.ExpectStatus(1, http.MethodPost, "/function/fibonacci-batch-ws/", []byte(`{"n":10}`), 200)
	if !strings.Contains(got, `"fibonacci":55`) {
		w.T.Errorf("the demo returned %s", got)
	}
	w.WaitForCallState(w.Enqueue(2, "fibonacci-batch-ws/", []byte("10")), "Succeeded")
	w.ExpectStatus(2, http.MethodPost, "/publish-event/fibo-public/", []byte("hello"), http.StatusNoContent)
	w.Cluster.Eventually(harness.WorkerTimeout, "the run prints the event", func() error {
		_, log, err := w.Cluster.Get(0, "/job/batch/"+run+"/logs")
		if !strings.Contains(string(log), "event fibo-public: hello") {
			return fmt.Errorf("%s %w", log, err)
		}
		return nil
	})
}
