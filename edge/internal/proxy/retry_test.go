package proxy_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// startOneShotFunction starts a function that responds to the first request on each connection and closes the
// connection on the second, like a process that is being replaced.
func startOneShotFunction(t *testing.T, requests *atomic.Int32) string {
	return startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		for n := 0; len(readHeaderLines(r)) > 0; n++ {
			requests.Add(1)
			if n > 0 {
				return
			}
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
	})
}

func TestIdempotentRequestIsRetriedWhenReusedConnectionCloses(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"GET", "HEAD", "OPTIONS", "PUT", "DELETE"} {
		var requests atomic.Int32
		p := startProxy(t, startOneShotFunction(t, &requests))
		for n := range 10 {
			resp, body := p.sendRaw(t, method, method+" /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\n\r\n")
			if resp.StatusCode != 200 {
				t.Errorf("status of %s request %d = %d, want 200; body: %s", method, n, resp.StatusCode, body)
			}
		}
		if got := requests.Load(); got < 15 || got > 19 { // at least every second call reuses a connection
			t.Errorf("%s: the function has seen %d requests", method, got)
		}
	}
}

func TestBadGatewayAdmitsRetry(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	p := startProxy(t, startRawFunction(t, func(_ net.Conn, r *bufio.Reader) {
		readHeaderLines(r)
		requests.Add(1)
	}))
	resp, body := p.sendRaw(t, "GET", "GET /function/fib HTTP/1.1\r\nHost: e\r\n\r\n")
	if got := requests.Load(); got != 2 {
		t.Errorf("the function got %d requests, want 2", got)
	}
	if want := "may have run more than once"; resp.StatusCode != 502 || !strings.Contains(body, want) {
		t.Errorf("response = %d %s, want 502 with %q", resp.StatusCode, body, want)
	}
}

// A request that cannot be retried fails once. Later ones get new connections.
func TestNonIdempotentRequestsAvoidReuseAfterFailure(t *testing.T) {
	t.Parallel()
	for _, request := range []string{
		"POST /function/fib HTTP/1.1\r\nHost: e\r\nIdempotency-Key: k\r\nContent-Length: 0\r\n\r\n",
		"PATCH /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\n\r\n",
	} {
		var requests atomic.Int32
		p := startProxy(t, startOneShotFunction(t, &requests))
		var statuses []int
		for range 10 {
			resp, _ := p.sendRaw(t, "POST", request)
			statuses = append(statuses, resp.StatusCode)
		}
		if want := []int{200, 502, 200, 200, 200, 200, 200, 200, 200, 200}; !slices.Equal(statuses, want) ||
			requests.Load() != 10 {
			t.Errorf("%.5s: %v after %d requests, want %v after 10", request, statuses, requests.Load(), want)
		}
	}
}

// markDraining updates the function table so that the replica with the given index is draining.
func (p *testProxy) markDraining(index int) {
	rec := proto.Clone(p.record).(*wire.FunctionRecord)
	rec.Version.Seq++
	rec.Replicas[index].State = wire.ReplicaState_REPLICA_STATE_DRAINING
	p.replicaSet.Apply(rec, &function.Specification{NumberParallelRequestPerPod: 10})
}

// A replica closes the connection in the middle of a call, with or without the function table showing that it
// is draining.
func TestFailoverFromDrainingReplicaOnlyWhenSafe(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		method, body                   string
		marksDraining, partialResponse bool
		wantStatus                     int
		wantCalls                      int32
		drainDelay                     time.Duration // between the failure and marking the replica as draining
	}{
		"GET":                        {"GET", "", true, false, 200, 2, 0},
		"GET, marked draining later": {"GET", "", true, false, 200, 3, 30 * time.Millisecond},
		"HEAD":                       {"HEAD", "", true, false, 200, 2, 0},
		"DELETE":                     {"DELETE", "", true, false, 200, 2, 0},
		"PUT without a body":         {"PUT", "", true, false, 200, 2, 0},
		"POST":                       {"POST", "", true, false, 502, 1, 0},
		"PATCH":                      {"PATCH", "", true, false, 502, 1, 0},
		"PUT with a body":            {"PUT", "body", true, false, 502, 1, 0},
		"GET, partial response":      {"GET", "", true, true, 502, 1, 0},
		"GET, replica not draining":  {"GET", "", false, false, 502, 2, 0},
		"POST, replica not draining": {"POST", "body", false, false, 502, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				var p *testProxy
				var calls atomic.Int32
				failingAddr := startRawFunction(t, func(conn net.Conn, r *bufio.Reader) {
					if len(readHeaderLines(r)) == 0 {
						return
					}
					isResend := calls.Add(1) > 1
					_, _ = io.CopyN(io.Discard, r, int64(len(c.body)))
					if c.drainDelay > 0 && isResend { // an earlier timer could overtake the resend
						timer := time.AfterFunc(c.drainDelay, func() { p.markDraining(0) })
						t.Cleanup(func() { timer.Stop() })
					} else if c.marksDraining && c.drainDelay == 0 {
						p.markDraining(0)
					}
					if c.partialResponse {
						_, _ = io.WriteString(conn, "HTTP/1.1 20")
					}
				})
				healthyAddr := startFunction(t, func(w http.ResponseWriter, _ *http.Request) {
					calls.Add(1)
					w.Header().Set("X-From", "the other")
				})
				p = startProxy(t, failingAddr, healthyAddr)
				// Keep a lease on the healthy replica, so that the balancer picks the failing one (fn-fib-0) for
				// the call.
				healthyLease, _ := p.fn.TryLeaseReplica(loadreport.Sync, nil)
				if healthyLease.Name == "fn-fib-0" {
					healthyLease.End()
					healthyLease, _ = p.fn.TryLeaseReplica(loadreport.Sync, nil)
				}
				defer healthyLease.End()
				req, err := http.NewRequestWithContext(t.Context(), c.method, p.url+"/function/fib", strings.NewReader(c.body))
				if err != nil {
					t.Fatal(err)
				}
				resp, err := testkit.Client.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				if resp.StatusCode != c.wantStatus || calls.Load() != c.wantCalls ||
					(c.wantStatus == 200) != (resp.Header.Get("X-From") != "") {
					t.Errorf("%d after %d calls, want %d after %d",
						resp.StatusCode, calls.Load(), c.wantStatus, c.wantCalls)
				}
			})
		})
	}
}
