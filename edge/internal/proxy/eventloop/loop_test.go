package eventloop_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/accesslog"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const okResponse = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// startScriptedReplica starts a replica that responds to /x immediately, and calls script for any other path.
// It returns the replica's address.
func startScriptedReplica(t testing.TB, script func(c net.Conn, r *http.Request)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go serveScript(c, script)
		}
	}()
	return l.Addr().String()
}

// serveScript serves one connection of a replica started by startScriptedReplica.
func serveScript(c net.Conn, script func(c net.Conn, r *http.Request)) {
	defer c.Close()
	for reader := bufio.NewReader(c); ; {
		r, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		if r.URL.Path == "/x" {
			_, _ = io.WriteString(c, okResponse)
		} else {
			script(c, r)
		}
	}
}

// startEdgeWithLoopConn starts an edge in front of the replica at address, and returns it with a client
// connection that the event loop has taken over from the HTTP server.
func startEdgeWithLoopConn(t *testing.T, config edgetest.Config, address string) (*testEdge, *clientConn) {
	t.Helper()
	config.FastPath = true
	e := startEdge(t, config, address)
	client := e.dial(t, externalCaller)
	e.moveToEventLoop(client, rawGET("/x"))
	return e, client
}

func (e *testEdge) waitUntilIdle(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, "no call is open", func() bool { return e.LoadTracker.ActiveCount() == 0 })
}

// syncBuffer is a buffer that a test can read while the edge writes to it.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncBuffer) countOccurrences(part string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), part)
}

func TestCallsAreCountedAndLogged(t *testing.T) {
	t.Parallel()
	var log syncBuffer
	e, client := startEdgeWithLoopConn(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
		o.AccessLog = accesslog.New(slog.New(slog.NewTextHandler(&log, nil)), 100_000)
	}}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		_, _ = io.WriteString(c, "HTTP/1.1 500 No\r\nContent-Length: 4\r\n\r\noops")
	}))
	f, _ := e.Functions.Get("app")
	callsBefore, _ := f.Calls.Totals()
	loopCallsBefore := e.Loops.CompletedCalls()
	for range 50 {
		got := client.roundTrip(rawGET("/fails?secret"))
		if got.status != 500 {
			t.Fatalf("status of GET /fails = %d, want the function's 500; body: %s", got.status, got.body)
		}
		if want := "oops"; got.body != want {
			t.Fatalf("body of GET /fails = %q, want %q", got.body, want)
		}
	}
	totalCalls, failed := f.Calls.Totals()
	if totalCalls-callsBefore != 50 || failed != 50 || e.Loops.CompletedCalls() == loopCallsBefore ||
		e.LoadTracker.ActiveCount() != 0 {
		t.Errorf("%d calls, %d failed, %d in the loop, %d open",
			totalCalls-callsBefore, failed, e.Loops.CompletedCalls()-loopCallsBefore, e.LoadTracker.ActiveCount())
	}
	n := log.countOccurrences("path=/function/app/fails status=500 bytes=4 ")
	if n != 50 || log.countOccurrences("caller=127.0.0.2 fn=app") < 50 {
		t.Errorf("%d lines of 50 in %s", n, &log.text)
	}
}

func TestEachCallHasItsOwnSpan(t *testing.T) { // not parallel: sets the environment
	var exported syncBuffer
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(&exported, r.Body)
	}))
	t.Cleanup(collector.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	tracer := tracing.New(t.Context(), "edge-0", "test", os.Getenv, slog.New(slog.DiscardHandler))
	backend := startRecordingReplica(t)
	e, client := startEdgeWithLoopConn(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
		o.Tracer = tracer
	}}, backend.address)
	backend.takeRequests()
	loopCallsBefore := e.Loops.CompletedCalls()
	for range 20 {
		client.roundTrip(rawGET("/traced"))
	}
	distinctRequests := backend.takeRequests()
	slices.Sort(distinctRequests)
	distinctRequests = slices.Compact(distinctRequests)
	if len(distinctRequests) != 20 || e.Loops.CompletedCalls() == loopCallsBefore {
		t.Errorf("%d calls in the loop, and the function saw these trace contexts: %q",
			e.Loops.CompletedCalls()-loopCallsBefore, distinctRequests)
	}
	if err := tracer.Close(); err != nil || exported.countOccurrences("/function/app/traced") != 20 {
		t.Errorf("%d spans of 20, %v", exported.countOccurrences("/function/app/traced"), err)
	}
}

func TestIdleConnectionsHaveNoGoroutines(t *testing.T) { // not parallel: counts the goroutines of the process
	e, _ := startEdgeWithLoopConn(t, edgetest.Config{}, startRecordingReplica(t).address)
	goroutinesBefore := runtime.NumGoroutine()
	for range 200 {
		e.dial(t, externalCaller).roundTrip(rawGET("/x"))
	}
	testkit.Eventually(t, 20*time.Second, "the goroutines end", func() bool {
		return runtime.NumGoroutine() < goroutinesBefore+20
	})
	if open, _ := e.Server.Conns(); open != 201 {
		t.Errorf("the server counts %d connections, want 201", open)
	}
}

func TestStalledResponseResumes(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	longBody := strings.Repeat("long ", 50_000)
	const statusLine, lengthFive = "HTTP/1.1 200 OK\r\n", "Content-Length: 5\r\n\r\n"
	for name, c := range map[string]struct{ beforeStall, afterStall, body string }{
		"in the header":  {statusLine + "Content-Le", "ngth: 5\r\n\r\nhello", "hello"},
		"in the body":    {statusLine + lengthFive + "he", "llo", "hello"},
		"between chunks": {statusLine + "Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n", "3\r\nllo\r\n0\r\n\r\n", "hello"},
		"in a long body": {fmt.Sprintf(statusLine+"Content-Length: %d\r\n\r\n%s", len(longBody)+1, longBody), "!",
			longBody + "!"},
		"before the header": {"", statusLine + lengthFive + "hello", "hello"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var calls atomic.Int32
			pauses := make(chan time.Duration, 1)
			e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(
				replicaConn net.Conn, _ *http.Request,
			) {
				calls.Add(1)
				_, _ = io.WriteString(replicaConn, c.beforeStall)
				<-time.After(<-pauses)
				_, _ = io.WriteString(replicaConn, c.afterStall)
			}))
			for _, pause := range []time.Duration{time.Millisecond, proxy.EventLoopResponseTimeout + 200*time.Millisecond} {
				pauses <- pause
				got := client.roundTrip(rawGET("/halts"))
				if got.body != c.body || got.header.Get("Access-Control-Allow-Origin") != "*" || calls.Swap(0) != 1 {
					t.Errorf("after %v: %d %v with %d bytes", pause, got.status, got.header, len(got.body))
				}
				e.moveToEventLoop(client, rawGET("/x"))
			}
			e.waitUntilIdle(t)
		})
	}
}

func TestSlowResponseIsStreamed(t *testing.T) {
	t.Parallel()
	_, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhe")
		_, _ = io.Copy(io.Discard, c)
	}))
	defer client.Close()
	client.send(rawGET("/slow"))
	response, err := http.ReadResponse(client.reader, nil)
	if err != nil {
		t.Fatal(err)
	}
	if firstBytes, err := io.ReadAll(io.LimitReader(response.Body, 2)); string(firstBytes) != "he" {
		t.Errorf("first bytes of the unfinished response = %q (read error: %v), want %q", firstBytes, err, "he")
	}
}

func TestCallTimesOut(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		_, _ = io.Copy(io.Discard, c)
	}))
	var spec function.Specification
	spec.Configuration.DefaultSync.HttpTimeout = 1
	e.setFunction("app", spec)
	startedAt := time.Now()
	got := client.roundTrip(rawGET("/silent"))
	if got.status != http.StatusGatewayTimeout || time.Since(startedAt) < 900*time.Millisecond {
		t.Errorf("GET /silent = %+v after %v, want 504 after at least 900ms", got, time.Since(startedAt))
	}
	e.waitUntilIdle(t)
}

func TestCallerDisconnectCancelsCall(t *testing.T) {
	t.Parallel()
	callStarted, callEnded := make(chan struct{}), make(chan struct{})
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		close(callStarted)
		_, _ = io.Copy(io.Discard, c)
		close(callEnded)
	}))
	client.send(rawGET("/silent"))
	<-callStarted
	_ = client.Close()
	testkit.Eventually(t, 20*time.Second, "the function sees the end", func() bool { return isClosed(callEnded) })
	e.waitUntilIdle(t)
	testkit.Eventually(t, 20*time.Second, "no connection is counted", func() bool {
		open, _ := e.Server.Conns()
		return open == 0
	})
}

func TestCallInFlightIsNotReauthorized(t *testing.T) {
	t.Parallel()
	callStarted := make(chan struct{})
	madePrivate := make(chan struct{})
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		close(callStarted)
		<-madePrivate
		<-time.After(proxy.EventLoopResponseTimeout + 200*time.Millisecond)
		_, _ = io.WriteString(c, okResponse)
	}))
	client.send(rawGET("/slow"))
	<-callStarted
	e.setFunction("app", function.Specification{DefaultVisibility: function.Private})
	close(madePrivate)
	if inFlight, next := client.read(), client.roundTrip(rawGET("/x")); inFlight.body != "ok" ||
		next.status != http.StatusNotFound {
		t.Errorf("the call under way: %+v; the next call: %+v", inFlight, next)
	}
}

func TestOnlyIdempotentRequestsAreRetried(t *testing.T) {
	t.Parallel()
	for method, want := range map[string]struct{ status, calls int32 }{"GET": {200, 2}, "POST": {502, 1}} {
		var calls atomic.Int32
		e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
			if calls.Add(1) == 1 {
				_ = c.Close()
			}
			_, _ = io.WriteString(c, okResponse)
		}))
		got := client.roundTrip(method + strings.TrimPrefix(rawGET("/ends"), "GET"))
		if int32(got.status) != want.status || calls.Load() != want.calls {
			t.Errorf("%s: %d after %d calls, want %+v", method, got.status, calls.Load(), want)
		}
		e.waitUntilIdle(t)
	}
}

func TestPartialWriteToSlowCallerIsCompleted(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	const size = 30_000
	called := make(chan struct{}, 1000)
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, r *http.Request) {
		_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%*s", size, size, r.URL.RawQuery)
		called <- struct{}{}
	}))
	_ = client.Conn.(*net.TCPConn).SetReadBuffer(size)
	sentCount := 0
	// Send requests without reading until the caller's socket buffers, which hold some megabytes, are full.
	for socketIsFull := false; !socketIsFull && sentCount < cap(called); sentCount++ {
		client.send(rawGET("/large?" + strconv.Itoa(sentCount)))
		select {
		case <-called:
		case <-time.After(time.Second):
			socketIsFull = true
		}
	}
	if other := e.dial(t, externalCaller); sentCount == cap(called) {
		t.Fatal("the caller's socket was never full")
	} else {
		e.moveToEventLoop(other, rawGET("/x")) // the loop does not wait for the caller
	}
	for i := range sentCount {
		if got := client.read(); len(got.body) != size || strings.TrimSpace(got.body) != strconv.Itoa(i) {
			t.Fatalf("answer %d of %d: status %d with %d bytes", i, sentCount, got.status, len(got.body))
		}
	}
}

// A detached connection is one that the event loop has taken over from the HTTP server.
func TestConnectionLimitsApplyToDetachedConnections(t *testing.T) {
	t.Parallel()
	for name, configureLimit := range map[string]func(*httpserver.Options){
		"limit per listener":       func(o *httpserver.Options) { o.MaxConns = 2 },
		"limit per client address": func(o *httpserver.Options) { o.MaxPerAddress = 2 },
	} {
		e, first := startEdgeWithLoopConn(t, edgetest.Config{ConfigureServer: configureLimit},
			startRecordingReplica(t).address)
		second := e.dial(t, externalCaller)
		e.moveToEventLoop(second, rawGET("/x"))
		first.roundTrip(rawGET("/x"))
		first.roundTrip(rawGET("/x")) // by now the loop has noted that second is idle
		e.moveToEventLoop(e.dial(t, externalCaller), rawGET("/x"))
		if _, err := second.reader.ReadByte(); err != io.EOF || first.roundTrip(rawGET("/x")).body != "ok" {
			t.Errorf("%s: the connection that was idle for longest reads %v", name, err)
		}
		if open, evicted := e.Server.Conns(); open != 2 || evicted != 1 {
			t.Errorf("%s: Conns() = %d open, %d evicted, want 2 and 1", name, open, evicted)
		}
	}
}

func TestIdleDetachedConnectionIsClosed(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	e, client := startEdgeWithLoopConn(t, edgetest.Config{ConfigureServer: func(o *httpserver.Options) {
		o.IdleTimeout = 2 * time.Second
	}}, startRecordingReplica(t).address)
	if _, err := client.reader.ReadByte(); err != io.EOF {
		t.Errorf("an idle caller reads %v", err)
	}
	testkit.Eventually(t, 20*time.Second, "no connection is counted", func() bool {
		open, _ := e.Server.Conns()
		return open == 0
	})
}

// startCallers starts n callers that send requests until their connections close. Each checks that it gets
// the responses to its own requests.
func (e *testEdge) startCallers(t *testing.T, n int, responded *atomic.Int64) (wait func()) {
	t.Helper()
	var callers sync.WaitGroup
	for caller := range n {
		client := e.dial(t, externalCaller)
		callers.Go(func() {
			for i := 0; ; i++ {
				query := fmt.Sprint(caller, "-", i/3) // some requests repeat
				got := client.roundTrip(rawGET("/echo?" + query))
				if got.status == 0 {
					return
				}
				responded.Add(1)
				if got.body != query {
					t.Errorf("GET /echo?%s = %+v, want the body %q", query, got, query)
					return
				}
			}
		})
	}
	return callers.Wait
}

// startEchoReplica starts a replica that responds with the request's query, and returns its address.
func startEchoReplica(t *testing.T, calls *atomic.Int64) string {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/echo" {
			calls.Add(1)
		}
		_, _ = io.WriteString(w, r.URL.RawQuery)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestShutdownCompletesCallsInFlight(t *testing.T) {
	t.Parallel()
	for range 5 {
		var calls, responded atomic.Int64
		e, idleClient := startEdgeWithLoopConn(t, edgetest.Config{}, startEchoReplica(t, &calls))
		wait := e.startCallers(t, 8, &responded)
		testkit.Eventually(t, 20*time.Second, "the loop makes calls", func() bool { return e.Loops.CompletedCalls() > 100 })
		startedAt := time.Now()
		e.Stop()
		testkit.CheckDuration(t, "the drain", time.Since(startedAt), 8*time.Second)
		wait()
		if _, err := idleClient.reader.ReadByte(); err != io.EOF || calls.Load() != responded.Load() {
			t.Errorf("%d calls, %d answers; an idle caller reads %v", calls.Load(), responded.Load(), err)
		}
	}
}

func TestBusyLoopStartsAnotherLoop(t *testing.T) {
	t.Parallel()
	if runtime.GOMAXPROCS(0) < 2 {
		t.Skip("a second loop needs a second CPU")
	}
	var calls, responded atomic.Int64
	e, _ := startEdgeWithLoopConn(t, edgetest.Config{BusyThreshold: 0.001}, startEchoReplica(t, &calls))
	wait := e.startCallers(t, 8, &responded)
	testkit.Eventually(t, 30*time.Second, "another loop starts", func() bool { return e.Loops.StartedCount() > 1 })
	loopCallsBefore := e.Loops.CompletedCalls()
	testkit.Eventually(t, 30*time.Second, "the loops make calls", func() bool {
		return e.Loops.CompletedCalls() > loopCallsBefore+500
	})
	if open, _ := e.Server.Conns(); open != 9 {
		t.Errorf("%d connections are open, want 9", open)
	}
	e.Stop()
	wait()
	if calls.Load() != responded.Load() {
		t.Errorf("got %d calls and %d responses, want as many of each", calls.Load(), responded.Load())
	}
}

func TestLoopAndGoroutinesShareUpstreamConnection(t *testing.T) {
	t.Parallel()
	var connections atomic.Int32
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	s.Start()
	t.Cleanup(s.Close)
	startedAt := time.Now()
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, s.Listener.Addr().String())
	for range 20 {
		viaGoroutine := e.dial(t, externalCaller).roundTrip(rawGET("/x"))
		viaLoop := client.roundTrip(rawGET("/x"))
		if viaGoroutine.status != http.StatusOK || viaLoop.status != http.StatusOK {
			t.Fatalf("GET /x = %+v through a goroutine and %+v through the loop, want status 200 from both",
				viaGoroutine, viaLoop)
		}
	}
	// The edge closes upstream connections after 1.5 s of idleness, so a slow test run may need more than
	// one.
	maxExpiredConns := int32(time.Since(startedAt) / (1500 * time.Millisecond))
	if n := connections.Load(); n > 1+maxExpiredConns {
		t.Errorf("one call after the other took %d connections", n)
	}
}

// panickingTable panics once after panicNext is set.
type panickingTable struct {
	httpapi.FunctionTable
	panicNext *atomic.Bool
}

func (p panickingTable) Synced() bool {
	if p.panicNext.Swap(false) {
		panic("a fault in a rule")
	}
	return true
}

func TestPanicClosesOnlyOneConnection(t *testing.T) {
	t.Parallel()
	var panicNext atomic.Bool
	e, client := startEdgeWithLoopConn(t, edgetest.Config{ConfigureAPI: func(o *httpapi.Options) {
		o.FunctionTable = panickingTable{o.FunctionTable, &panicNext}
	}}, startRecordingReplica(t).address)
	other := e.dial(t, externalCaller)
	e.moveToEventLoop(other, rawGET("/x"))
	panicNext.Store(true)
	if got := client.roundTrip(rawGET("/y")); got.status != 0 {
		t.Errorf("response to the request that panics = %+v, want a closed connection", got)
	}
	e.moveToEventLoop(other, rawGET("/y"))
}

func TestExtraBytesAfterResponseAreDiscarded(t *testing.T) {
	t.Parallel()
	const smuggled = "HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nsmuggled"
	responded, written := make(chan struct{}), make(chan struct{})
	var connsWithExtraBytes sync.Map // replica connections that have carried extra bytes
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, r *http.Request) {
		switch _, hadExtraBytes := connsWithExtraBytes.Load(c); {
		case hadExtraBytes:
			t.Error("a connection was reused after unsolicited bytes")
		case r.URL.Path == "/at-once":
			connsWithExtraBytes.Store(c, true)
			_, _ = io.WriteString(c, okResponse+smuggled[:1])
		case r.URL.Path == "/later":
			connsWithExtraBytes.Store(c, true)
			_, _ = io.WriteString(c, okResponse)
			<-responded
			_, _ = io.WriteString(c, smuggled)
			close(written)
		default:
			_, _ = io.WriteString(c, okResponse)
		}
	}))
	for _, path := range []string{"/at-once", "/later"} {
		e.moveToEventLoop(client, rawGET("/next"))
		got := client.roundTrip(rawGET(path))
		if path == "/later" {
			close(responded)
			<-written
		}
		if next := client.roundTrip(rawGET("/next")); got.body != "ok" || next.body != "ok" {
			t.Errorf("%s: %+v, and then %+v", path, got, next)
		}
	}
}
