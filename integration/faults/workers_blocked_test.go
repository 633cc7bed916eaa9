package faults

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestBlockedWorkerGetsItsEventsLate(t *testing.T) {
	harness.LimitedParallel(t)
	w := harness.WorkerCluster{T: t, Cluster: cluster.Start(t, cluster.Options{Queues: 1, Edges: 2, Functions: "  {}"})}
	ws, _ := w.DialWebSocket(w.WorkerURL(0), nil, nil)
	w.Cluster.Eventually(harness.WorkerTimeout, "the worker is registered", func() error {
		got := harness.SendAndReceive(ws,
			`{"type":0,"payload":{"functionName":"busy","configuration":{"subscribeEvents":["news"]}}}`)
		if !strings.Contains(got, `"success":true`) {
			ws, _ = w.DialWebSocket(w.WorkerURL(0), nil, nil)
			return fmt.Errorf("the registration got %s", got)
		}
		return nil
	})
	w.WaitForReadyWorkers("busy", harness.Exactly(1))

	// From here on the worker reads nothing. An async call is sent to it, because the edge notices an
	// unresponsive worker sooner if a call is outstanding.
	w.Enqueue(0, "busy/", nil)
	var acceptedEventPaths []string
	publishEvent := func(size int) eventReportLine {
		t.Helper()
		n := len(acceptedEventPaths)
		report := publish(w, n%2, "news/"+strconv.Itoa(n), nil, make([]byte, size))
		if len(report) != 1 {
			t.Fatalf("event %d has the report %+v", n, report)
		}
		if report[0].Error == "" {
			acceptedEventPaths = append(acceptedEventPaths, fmt.Sprintf(`"path":"%d"`, n))
		}
		return report[0]
	}
	publishEvent(10)
	w.WaitForReadyWorkers("busy", harness.Exactly(0))
	const size = 500_000
	result := publishEvent(10)
	if result.Status != http.StatusAccepted {
		t.Errorf("an event that waits is reported as %+v", result)
	}
	for result.Error == "" && len(acceptedEventPaths) < 200 {
		result = publishEvent(size)
	}
	if result.Status != http.StatusInsufficientStorage || !strings.Contains(result.Error, "backlog") ||
		len(acceptedEventPaths)*size < 8<<20 {
		t.Fatalf("after %d events the report is %+v", len(acceptedEventPaths), result)
	}

	harness.Must(t, ws.SetReadDeadline(time.Now().Add(harness.WorkerTimeout)))
	expectNextEvent := func(want string) {
		t.Helper()
		got := harness.SendAndReceive(ws, "")
		for strings.HasPrefix(got, `{"type":2,`) { // the async call
			got = harness.SendAndReceive(ws, "")
		}
		if !strings.Contains(got, want) {
			t.Fatalf("got %.200s, want the event with %s", got, want)
		}
	}
	for _, want := range acceptedEventPaths {
		expectNextEvent(want)
	}
	result = publishEvent(size)
	if result.Error != "" {
		t.Fatalf("the backlog is still full: %+v", result)
	}
	expectNextEvent(acceptedEventPaths[len(acceptedEventPaths)-1])
}
