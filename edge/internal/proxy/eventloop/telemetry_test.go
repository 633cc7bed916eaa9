package eventloop_test

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/counters"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/tracing"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// startTracedEdge starts an edge that serves calls on the given path, and returns a connection to it and a channel of
// the spans that it exports.
func startTracedEdge(t *testing.T, path, replicaAddr string) (*testEdge, *clientConn, <-chan *tracepb.Span) {
	t.Helper()
	spans := make(chan *tracepb.Span, 1000)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var batch tracepb.TracesData // encoded like an export request
		_ = proto.Unmarshal(body, &batch)
		for _, resource := range batch.GetResourceSpans() {
			for _, span := range resource.GetScopeSpans()[0].GetSpans() {
				spans <- span
			}
		}
	}))
	t.Cleanup(collector.Close)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "5")
	t.Setenv("OTEL_TRACES_SAMPLER", "parentbased_always_off") // only requests with sampledTrace have spans
	tracer := tracing.New(t.Context(), "edge-0", "test", os.Getenv, slog.New(slog.DiscardHandler))
	t.Cleanup(func() { _ = tracer.Close() })
	config := edgetest.Config{FastPath: path != "net/http", ConfigureAPI: func(o *httpapi.Options) { o.Tracer = tracer }}
	if path == "fast path" {
		config.ConfigureServer = func(o *httpserver.Options) { o.Parking = nil }
	}
	e := startEdge(t, config, replicaAddr)
	client := e.dial(t, externalCaller)
	if path == "event loop" {
		e.moveToEventLoop(client, rawGET("/x"))
		// A call is counted before its span ends, so the metrics are at rest once this span arrives.
		client.roundTrip(strings.TrimSuffix(rawGET("/x"), "\r\n") + sampledTrace + "\r\n")
		nextSpan(t, spans)
	}
	return e, client, spans
}

const sampledTrace = "Traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01\r\n"

func nextSpan(t *testing.T, spans <-chan *tracepb.Span) *tracepb.Span {
	t.Helper()
	select {
	case span := <-spans:
		return span
	case <-time.After(testkit.Deadline):
		t.Fatal("got no span, want one")
		return nil
	}
}

// sumOfClass returns the number and the total duration of the calls in one status class.
func sumOfClass(all []*counters.Calls, class counters.StatusClass) (sum counters.ClassStats) {
	for _, calls := range all {
		sum.Add(calls.Stats()[class])
	}
	return sum
}

// metricsOfClass returns what the function's metrics and the request metrics hold for one status class.
func (e *testEdge) metricsOfClass(class counters.StatusClass) map[string]counters.ClassStats {
	var ofFunction, ofRoutes []*counters.Calls
	f, _ := e.Functions.Get("app")
	for _, calls := range f.Calls.ByKind {
		ofFunction = append(ofFunction, calls)
	}
	for route := range e.RequestCounters.All {
		ofRoutes = append(ofRoutes, route.Calls)
	}
	return map[string]counters.ClassStats{"calls": sumOfClass(ofFunction, class), "requests": sumOfClass(ofRoutes, class)}
}

func TestMetricsAndSpansOfStreams(t *testing.T) { // not parallel: sets the environment
	const (
		lifetime = 100 * time.Millisecond
		upgrade  = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
		chunked  = "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n"
		events   = "Content-Type: text/event-stream\r\n" + chunked
		ok       = "HTTP/1.1 200 OK\r\n"
	)
	callerLeaves := func(_ *testEdge, caller, _ net.Conn) { _ = caller.Close() }
	replicaBreaks := func(_ *testEdge, _, replica net.Conn) { _ = replica.Close() }
	drainCloses := func(e *testEdge, _, _ net.Conn) {
		e.drainReplica(&function.Specification{}, wire.Closure_CLOSURE_ALL)
	}
	cases := []struct {
		name, requestHeader, response string
		end                           func(e *testEdge, caller, replica net.Conn)
		wantClass                     counters.StatusClass
		wantLifetimeAsLatency         bool
	}{
		{"caller leaves an event stream", "", ok + events, callerLeaves, counters.Successful, false},
		{"caller leaves a failed stream", "", "HTTP/1.1 500 No\r\n" + events, callerLeaves, counters.ServerError, false},
		{"function breaks an event stream", "", ok + events, replicaBreaks, counters.Aborted, false},
		{"draining replica breaks an event stream", "", ok + events, func(e *testEdge, _, replica net.Conn) {
			e.drainReplica(&function.Specification{}, 0)
			_ = replica.Close()
		}, counters.Aborted, false},
		{"drain ends an event stream", "", ok + events, drainCloses, counters.Successful, false},
		{"drain cuts an event stream", "", ok + "Content-Encoding: br\r\n" + events, drainCloses,
			counters.Successful, false},
		{"caller leaves a WebSocket", upgrade, "HTTP/1.1 101 Switching Protocols\r\n" + upgrade + "\r\n",
			func(_ *testEdge, caller, replica net.Conn) { _, _ = caller.Close(), replica.Close() },
			counters.Informational, false},
		{"chunked download ends", "", ok + chunked, func(_ *testEdge, _, replica net.Conn) {
			_, _ = io.WriteString(replica, "0\r\n\r\n")
		}, counters.Successful, true},
		{"caller leaves a download", "", ok + "Content-Length: 9\r\n\r\nx", callerLeaves, counters.Aborted, true},
	}
	for _, path := range []string{"net/http", "fast path", "event loop"} {
		for _, c := range cases {
			t.Run(path+"/"+c.name, func(t *testing.T) {
				replicaConns := make(chan net.Conn, 1)
				e, client, spans := startTracedEdge(t, path, startScriptedReplica(t, func(conn net.Conn, _ *http.Request) {
					_, _ = io.WriteString(conn, c.response)
					replicaConns <- conn
				}))
				testkit.Eventually(t, testkit.Deadline, "earlier calls are counted", func() bool {
					return e.LoadTracker.ActiveCount() == 0
				})
				client.roundTrip("GET /health HTTP/1.1\r\nHost: e\r\n\r\n") // follows the counting of the previous request
				before := e.metricsOfClass(c.wantClass)
				sentAt := time.Now()
				client.send(strings.TrimSuffix(rawGET("/stream"), "\r\n") + sampledTrace + c.requestHeader + "\r\n")
				readRawHeader(client.reader)
				untilHeader := time.Since(sentAt).Seconds()
				time.Sleep(lifetime)
				c.end(e, client, <-replicaConns)

				wantStatus := tracepb.Status_STATUS_CODE_UNSET
				if c.wantClass == counters.Aborted || c.wantClass == counters.ServerError {
					wantStatus = tracepb.Status_STATUS_CODE_ERROR
				}
				if got := nextSpan(t, spans).GetStatus().GetCode(); got != wantStatus {
					t.Errorf("span status = %v, want %v", got, wantStatus)
				}
				for metric, after := range e.metricsOfClass(c.wantClass) {
					if got := after.Count - before[metric].Count; got != 1 {
						t.Errorf("%s in class %v = %d, want 1", metric, c.wantClass, got)
					}
					latency := after.TotalSeconds - before[metric].TotalSeconds
					if c.wantLifetimeAsLatency && latency < lifetime.Seconds() {
						t.Errorf("latency of %s = %.3f s, want at least %v", metric, latency, lifetime)
					}
					if !c.wantLifetimeAsLatency && latency > untilHeader {
						t.Errorf("latency of %s = %.3f s, want at most the %.3f s until the header", metric, latency, untilHeader)
					}
				}
			})
		}
	}
}

func TestFailedWaitHasSpan(t *testing.T) { // not parallel: sets the environment
	for _, path := range []string{"net/http", "fast path", "event loop"} {
		for _, c := range []struct {
			prefer, wantReason string
			wantAtLeast        time.Duration
			callerLeaves       bool
		}{
			{prefer: "wait=1", wantReason: "no replica was ready in time", wantAtLeast: time.Second},
			{prefer: "wait=60", wantReason: "the caller left", callerLeaves: true},
		} {
			t.Run(path+"/"+c.wantReason, func(t *testing.T) {
				e, client, spans := startTracedEdge(t, path, startScriptedReplica(t, nil))
				asleep := proto.CloneOf(e.Record)
				asleep.DesiredReplicas, asleep.Replicas = 0, nil
				e.Functions.Apply(asleep, &function.Specification{})
				client.send(strings.TrimSuffix(rawGET("/x"), "\r\n") + sampledTrace + "Prefer: " + c.prefer + "\r\n\r\n")
				if c.callerLeaves {
					f, _ := e.Functions.Get("app")
					testkit.Eventually(t, testkit.Deadline, "the call waits", func() bool { return f.Load().Pending() == 1 })
					_ = client.Close()
				}
				wait, call := nextSpan(t, spans), nextSpan(t, spans)
				if wait.GetName() != "wait" {
					t.Fatalf("name of the first span = %q, want %q", wait.GetName(), "wait")
				}
				if got, want := wait.GetParentSpanId(), call.GetSpanId(); string(got) != string(want) {
					t.Errorf("parent of the wait = %x, want the call's span %x", got, want)
				}
				want := &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: c.wantReason}
				if got := wait.GetStatus(); !proto.Equal(got, want) {
					t.Errorf("status of the wait = %v, want %v", got, want)
				}
				if got := time.Duration(wait.GetEndTimeUnixNano() - wait.GetStartTimeUnixNano()); got < c.wantAtLeast {
					t.Errorf("duration of the wait = %v, want at least %v", got, c.wantAtLeast)
				}
			})
		}
	}
}

// A replica that has crashed refuses connections before the function table says so.
func TestWaitAfterRefusedConnectionHasSpan(t *testing.T) { // not parallel: sets the environment
	for _, path := range []string{"net/http", "fast path", "event loop"} {
		t.Run(path, func(t *testing.T) {
			e, client, spans := startTracedEdge(t, path, startScriptedReplica(t, nil))
			crashed := proto.CloneOf(e.Record)
			closedPort := netip.MustParseAddrPort(testkit.FreeAddresses(t, 1)[0]).Port()
			crashed.Replicas[0].Ports = []uint32{uint32(closedPort)}
			e.Functions.Apply(crashed, &function.Specification{})
			f, _ := e.Functions.Get("app")
			client.send(strings.TrimSuffix(rawGET("/x"), "\r\n") + sampledTrace + "\r\n")
			testkit.Eventually(t, testkit.Deadline, "the replica refuses the call", f.MayBeRestarting)

			gone := proto.CloneOf(crashed)
			gone.Replicas = nil
			e.Functions.Apply(gone, &function.Specification{})
			testkit.Eventually(t, testkit.Deadline, "the call waits", func() bool { return f.Load().Pending() == 1 })
			_ = client.Close()
			if got := nextSpan(t, spans).GetName(); got != "wait" {
				t.Errorf("name of the first span = %q, want %q", got, "wait")
			}
		})
	}
}

func TestEveryPathRemembersTheLastCall(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"net/http", "fast path", "event loop"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			config := edgetest.Config{FastPath: path != "net/http"}
			if path == "fast path" {
				config.ConfigureServer = func(o *httpserver.Options) { o.Parking = nil }
			}
			e := startEdge(t, config, startRecordingReplica(t).address)
			e.setFunction("cal", function.Specification{})
			client := e.dial(t, externalCaller)
			if path == "event loop" {
				e.moveToEventLoop(client, rawGET("/x"))
			}
			const request = "GET /function/cal/me?token=secret HTTP/1.1\r\nHost: e\r\nUser-Agent: "
			client.roundTrip(request + "DAVx5\r\n\r\n")
			client.roundTrip(rawGET("/overwrites-the-buffers-of-the-connection"))
			f, _ := e.Functions.Get("cal")
			call := f.LastCall()
			got := strings.Join([]string{call.GetMethod(), call.GetPath(), call.GetUserAgent(), call.GetAddress()}, " ")
			if want := "GET /me DAVx5 127.0.0.2"; got != want {
				t.Errorf("last call = %q, want %q", got, want)
			}
			e.setFunction("quiet", function.Specification{NoWakeUserAgents: []string{"kuma"}})
			client.roundTrip(strings.Replace(request, "cal", "quiet", 1) + "Uptime-Kuma\r\n\r\n")
			if f, _ := e.Functions.Get("quiet"); f.LastCall() != nil {
				t.Errorf("last call after a non-waking request = %v, want none", f.LastCall())
			}
		})
	}
}
