package harness

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
)

// WorkerTimeout bounds the waits in worker tests that do not check timing.
const WorkerTimeout = time.Minute

// WorkerCluster wraps a cluster with helpers for tests of workers. Package dialin implements the test worker.
type WorkerCluster struct {
	T       *testing.T
	Cluster *cluster.Cluster
}

// With returns a WorkerCluster for the same running cluster that reports failures to t.
func (w WorkerCluster) With(t *testing.T) WorkerCluster { return WorkerCluster{t, w.Cluster.With(t)} }

// WorkerURL returns the WebSocket URL at which workers connect to an edge.
func (w WorkerCluster) WorkerURL(edgeIndex int) string {
	return fmt.Sprintf("ws://127.0.0.1:%d/ws", w.Cluster.Ports()[fmt.Sprintf("edge-%d", edgeIndex)]["websocket"])
}

// RoundRobinURLs returns a function for dialin.Config.URL that cycles through the given edges.
func (w WorkerCluster) RoundRobinURLs(edgeIndexes ...int) func() string {
	urls, lastIndex := make([]string, len(edgeIndexes)), -1
	for i, edgeIndex := range edgeIndexes {
		urls[i] = w.WorkerURL(edgeIndex)
	}
	return func() string {
		lastIndex++
		return urls[lastIndex%len(urls)]
	}
}

// DialWorker starts a worker, which dials an edge in the background. Unlike StartWorker, it does not wait for
// the registration. When the test ends, it stops the worker and reports the protocol violations by the edge
// that the worker recorded in History.Faults.
func (w WorkerCluster) DialWorker(config dialin.Config) *dialin.Worker {
	config.Pause = cmp.Or(config.Pause, 100*time.Millisecond) // the delay before reconnecting
	worker := dialin.Start(config)
	w.T.Cleanup(func() {
		worker.Stop()
		if len(worker.History().Faults) > 0 {
			w.T.Errorf("a real client of %s would break: %q", config.Name, worker.History().Faults)
		}
	})
	return worker
}

// WaitForWorker waits until the worker's history, which summarizes its connections and registrations so far,
// satisfies cond. It returns that history.
func (w WorkerCluster) WaitForWorker(
	worker *dialin.Worker, description string, cond func(dialin.History) bool,
) dialin.History {
	w.T.Helper()
	var history dialin.History
	w.Cluster.Eventually(WorkerTimeout, description, func() error {
		history = worker.History()
		if !cond(history) {
			return fmt.Errorf("%+v", history)
		}
		return nil
	})
	return history
}

// StartWorker starts a worker and waits until every edge has a ready worker of its function.
func (w WorkerCluster) StartWorker(config dialin.Config) *dialin.Worker {
	w.T.Helper()
	worker := w.DialWorker(config)
	if h := w.WaitForRegistration(worker); h.Refusal != "" {
		w.T.Fatalf("%s was refused: %s", config.Name, h.Refusal)
	}
	w.WaitForReadyWorkers(config.Name, func(n int) bool { return n > 0 })
	return worker
}

// WaitForRegistration waits until the worker's registration has been accepted or rejected.
func (w WorkerCluster) WaitForRegistration(worker *dialin.Worker) dialin.History {
	w.T.Helper()
	return w.WaitForWorker(worker, "the registration gets a response", func(h dialin.History) bool {
		return h.Connected || h.Refusal != ""
	})
}

// ExpectRejection starts a worker and checks that its registration is rejected with an error that contains
// wantError.
func (w WorkerCluster) ExpectRejection(config dialin.Config, wantError string) {
	w.T.Helper()
	if h := w.WaitForRegistration(w.DialWorker(config)); !strings.Contains(h.Refusal, wantError) {
		w.T.Errorf("the worker %q has %+v, want a refusal with %q", config.Name, h, wantError)
	}
}

// WaitForReadyWorkers waits until the number of the function's ready workers satisfies isWantedCount on every
// edge.
func (w WorkerCluster) WaitForReadyWorkers(function string, isWantedCount func(int) bool) {
	w.T.Helper()
	for edgeIndex := range w.Cluster.Names("edge-") {
		w.Cluster.Eventually(WorkerTimeout, "the workers of "+function+" are listed", func() error {
			var s struct {
				NumberReady int
				PodType     string
			}
			_, body, err := w.Cluster.Get(edgeIndex, "/status-function/"+function)
			if err != nil || json.Unmarshal(body, &s) != nil || s.PodType != "WebSocket" || !isWantedCount(s.NumberReady) {
				return fmt.Errorf("edge %d: %s %w", edgeIndex, body, err)
			}
			return nil
		})
	}
}

// HasReconnected reports whether a worker is connected and its count of registrations (h.Registered) is two.
func HasReconnected(h dialin.History) bool { return h.Connected && h.Registered == 2 }

// ExpectStatus sends a request to an edge and fails the test unless the response has the given status. It
// returns the response's header and body.
func (w WorkerCluster) ExpectStatus(
	edgeIndex int, method, path string, body []byte, wantStatus int,
) (http.Header, string) {
	w.T.Helper()
	gotStatus, header, respBody, err := w.Cluster.Send(edgeIndex, method, path, nil, body)
	if err != nil || gotStatus != wantStatus {
		w.T.Fatalf("%s %s at edge %d: %d %.400s %v, want %d", method, path, edgeIndex, gotStatus, respBody, err, wantStatus)
	}
	return header, string(respBody)
}

// Enqueue submits an async call and returns its id. functionAndPath has the form "name/path".
func (w WorkerCluster) Enqueue(edgeIndex int, functionAndPath string, body []byte) (id string) {
	w.T.Helper()
	header, _ := w.ExpectStatus(edgeIndex, http.MethodPost, "/async-function/"+functionAndPath, body, http.StatusAccepted)
	return header.Get("SlimFaas-Element-Id")
}

// WaitForCallState waits until an async call has the given state, and returns its status.
func (w WorkerCluster) WaitForCallState(id, wantState string) (s CallStatus) {
	w.T.Helper()
	w.Cluster.Eventually(WorkerTimeout, "the call is "+wantState, func() error {
		_, body, err := w.Cluster.Get(0, "/async-calls/"+id)
		if err != nil || json.Unmarshal(body, &s) != nil || s.State != wantState {
			return fmt.Errorf("%s %w", body, err)
		}
		return nil
	})
	return s
}

// WorkerConfig returns a JSON object for the field dialin.Config.Configuration, which a worker sends when it
// registers. The object is {extraFields…, "configuration": annotationValue}. annotationValue has the format
// of the SlimFaas/Configuration annotation, and each of extraFields is a `"name":value` pair.
func WorkerConfig(annotationValue string, extraFields ...string) string {
	return "{" + strings.Join(append(extraFields, fmt.Sprintf(`"configuration":%q`, annotationValue)), ",") + "}"
}

// EchoHandler responds to a sync call with the request body.
func EchoHandler(exchange *dialin.Exchange) { _, _ = io.Copy(exchange, exchange) }

// Post sends a POST request to an edge and returns the response with its body unread.
func (w WorkerCluster) Post(edgeIndex int, path string, body io.Reader) *http.Response {
	w.T.Helper()
	request, err := http.NewRequestWithContext(w.T.Context(), http.MethodPost, w.Cluster.URL(edgeIndex)+path, body)
	Must(w.T, err)
	resp, err := cluster.Client.Do(request)
	Must(w.T, err)
	return resp
}
