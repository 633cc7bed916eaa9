package smoke

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// expect sends one request, written as "METHOD /target", checks its status and returns the response's body.
func (s stack) expect(t *testing.T, wantStatus int, request, body string) string {
	t.Helper()
	method, target, _ := strings.Cut(request, " ")
	status, response, err := s.Do(0, method, target, nil, []byte(body))
	if err := harness.CheckStatus(status, wantStatus, response, err); err != nil {
		t.Fatalf("status of %s: %v", request, err)
	}
	return string(response)
}

func (s stack) expectReceived(t *testing.T, function, uri, body string) {
	t.Helper()
	requests := s.records.Requests(t, function)
	if !slices.ContainsFunc(requests, func(r harness.Record) bool { return r.URI == uri && r.Body == body }) {
		t.Errorf("%s did not receive %s with the body %q: %+v", function, uri, body, requests)
	}
}

func (s stack) async(t *testing.T) harness.AsyncClient {
	return harness.AsyncClient{T: t, Cluster: s.Cluster, Records: s.records}
}

func (s stack) host(t *testing.T, name string) harness.HostClient {
	return harness.HostClient{T: t, Cluster: s.Cluster, Host: name}
}

func testSyncCall(t *testing.T, s stack) {
	s.expect(t, http.StatusCreated, "POST /function/web/items?status=201", "an item")
	s.expectReceived(t, "web", "/items?status=201", "an item")
}

func testHostName(t *testing.T, s stack) {
	s.host(t, "web.example").Expect(http.StatusOK, "GET /by-host")
	s.expectReceived(t, "web", "/by-host", "")
}

func testPrivateFunction(t *testing.T, s stack) {
	s.expect(t, http.StatusOK, "GET /function/private/", "")
	external := s.host(t, "edge.example")
	external.Expect(http.StatusOK, "GET /status-functions")
	external.Expect(http.StatusNotFound, "GET /function/web/") // it has a host name
	external.Expect(http.StatusNotFound, "GET /function/private/")
}

func testTCPPort(t *testing.T, s stack) {
	var conn *net.TCPConn
	s.Eventually(testkit.Deadline, "the port is open", func() (err error) {
		conn, err = net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: s.tcpPort})
		return err
	})
	defer conn.Close()
	harness.Must(t, conn.SetDeadline(time.Now().Add(testkit.Deadline)))
	fmt.Fprint(conn, "world")
	harness.Must(t, conn.CloseWrite())
	if got, err := io.ReadAll(conn); err != nil || string(got) != "hello world" {
		t.Errorf(`received %q, %v, want "hello world"`, got, err)
	}
}

func testAsyncRetry(t *testing.T, s stack) {
	calls := s.async(t)
	calls.WaitForFinalState(calls.Submit("tasks", "retried", "&first=500", nil), "Succeeded")
	if got := calls.DeliveryCount("tasks", "retried"); got != 2 {
		t.Errorf("the call was delivered %d times, want 2", got)
	}
}

func testDeadLetter(t *testing.T, s stack) {
	calls := s.async(t)
	id := calls.Submit("tasks", "failing", "&status=500", nil)
	calls.WaitForFinalState(id, "Dead")
	harness.NewCLI(t, s.Cluster).Run("dead-letters ls tasks", 0, id)
}

func testEvent(t *testing.T, s stack) {
	harness.WaitForReadyReplicas(s.Cluster, "web", 1)
	s.expect(t, http.StatusNoContent, "POST /publish-event/greeting/notify", "an event")
	s.expectReceived(t, "web", "/notify", "an event")
}

func testStream(t *testing.T, s stack) {
	orders := harness.StreamClient{T: t, Cluster: s.Cluster, Stream: "orders"}
	orders.WaitForSubscribers("billing")
	sequence := harness.MessageSequence(orders.Publish([]byte("an order")))
	orders.WaitForAcknowledged("billing", sequence)
	s.records.Deliveries(t, "billing").ExpectRange(t, "billing", sequence, sequence)
}

func testJob(t *testing.T, s stack) {
	jobs := harness.JobClient{T: t, Cluster: s.Cluster}
	jobs.WaitForJob("write")
	jobs.WaitForRun("write", jobs.StartRunWithRetry("write", `{"Args":["report","0"]}`), "Succeeded")
	if starts, _ := s.runs.Read(t); starts["report"] != 1 {
		t.Errorf("the runs that started are %v, want report once", starts)
	}
}

func testData(t *testing.T, s stack) {
	data := harness.DataClient{T: t, Cluster: s.Cluster}
	data.Expect("POST sets/color", "green", http.StatusOK, `"color"`)
	data.Expect("GET sets/color", "", http.StatusOK, "green")
	file := harness.RandomBody{Key: "picture", Size: 2 << 20, Seed: 1}
	data.MustPutFile(file, file.Size, "")
	data.ExpectFile(file, func() {})
}

func testWorker(t *testing.T, s stack) {
	workers := harness.WorkerCluster{T: t, Cluster: s.Cluster}
	workers.StartWorker(dialin.Config{URL: workers.RoundRobinURLs(0), Name: "mirror", Sync: harness.EchoHandler})
	if got := s.expect(t, http.StatusOK, "POST /function/mirror/", "ping"); got != "ping" {
		t.Errorf("the worker responded with %q", got)
	}
}

func testScaleOut(t *testing.T, s stack) {
	harness.SetScale(t, s.Cluster, "scaled", 2)
	harness.WaitForReadyReplicas(s.Cluster, "scaled", 2)
}

func testSleepAndWake(t *testing.T, s stack) {
	s.expect(t, http.StatusOK, "GET /function/sleeper/", "")
	s.Eventually(testkit.Deadline, "the function sleeps", harness.AsleepCondition(s.Cluster, "sleeper"))
	s.expect(t, http.StatusOK, "GET /function/sleeper/", "")
	if requests := s.records.Requests(t, "sleeper"); len(requests) != 2 || requests[0].PID == requests[1].PID {
		t.Errorf("want two requests, served by different processes: %+v", requests)
	}
}

func testDiagnostics(t *testing.T, s stack) {
	cli := harness.NewCLI(t, s.Cluster)
	cli.Run("ls", 0, "billing")
	cli.Run("explain web", 0, "web is awake")
	s.host(t, "").Await(http.StatusOK, "GET /metrics", `function="web"`)
}

func testQueueFailover(t *testing.T, s stack) {
	calls := s.async(t)
	// The call waits at the function until this file exists.
	release := filepath.Join(t.TempDir(), "release")
	id := calls.Submit("tasks", "survivor", "&until="+url.QueryEscape(release), nil)
	s.Kill(s.QueueLeader(0))
	harness.Must(t, os.WriteFile(release, nil, 0o600))
	s.host(t, "").Await(http.StatusOK, "GET /async-calls/"+id, `"Succeeded"`)
}
