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

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// endsUsed is a function whose connections take one request and end with the next, as those of a process that is being replaced.
func endsUsed(t *testing.T, requests *atomic.Int32) string {
	return raw(t, func(c net.Conn, r *bufio.Reader) {
		for n := 0; len(readHead(r)) > 0; n++ {
			requests.Add(1)
			if n > 0 {
				return
			}
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
	})
}

func TestAUsedConnectionMayEndUnderARequest(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"GET", "HEAD", "OPTIONS", "PUT", "DELETE"} {
		var requests atomic.Int32
		b := setup(t, endsUsed(t, &requests))
		for n := range 10 {
			resp, body := b.send(t, method, method+" /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\n\r\n")
			if resp.StatusCode != 200 {
				t.Errorf("%s %d: %d %s", method, n, resp.StatusCode, body)
			}
		}
		if got := requests.Load(); got < 15 || got > 19 { // each second one meets a used connection, at least
			t.Errorf("%s: the function has seen %d requests", method, got)
		}
	}
}

// What may not be repeated fails once, and has new connections from then on.
func TestAFunctionThatEndsUsedConnectionsGetsNewOnes(t *testing.T) {
	t.Parallel()
	for _, request := range []string{
		"POST /function/fib HTTP/1.1\r\nHost: e\r\nIdempotency-Key: k\r\nContent-Length: 0\r\n\r\n",
		"PATCH /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\n\r\n",
	} {
		var requests atomic.Int32
		b := setup(t, endsUsed(t, &requests))
		var statuses []int
		for range 10 {
			resp, _ := b.send(t, "POST", request)
			statuses = append(statuses, resp.StatusCode)
		}
		if want := []int{200, 502, 200, 200, 200, 200, 200, 200, 200, 200}; !slices.Equal(statuses, want) || requests.Load() != 10 {
			t.Errorf("%.5s: %v after %d requests, want %v after 10", request, statuses, requests.Load(), want)
		}
	}
}

// drain says in the table that a replica goes away.
func (b *bundle) drain(replica int) {
	rec := proto.Clone(b.record).(*wire.FunctionRecord)
	rec.Version.Seq++
	rec.Replicas[replica].State = wire.ReplicaState_REPLICA_STATE_DRAINING
	b.set.Apply(rec, &function.Specification{NumberParallelRequestPerPod: 10})
}

// A replica that ends in the middle of a call, with or without the table knowing that it is to go.
func TestACallThatBreaksOnAReplicaThatGoesAwayIsRepeatedWhereThatIsSafe(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		method, body  string
		drained, some bool // some: part of an answer has come
		status        int
		calls         int32
		late          time.Duration // after the break the table says so
	}{
		"GET":                           {"GET", "", true, false, 200, 2, 0},
		"GET, the table is late":        {"GET", "", true, false, 200, 3, 30 * time.Millisecond},
		"HEAD":                          {"HEAD", "", true, false, 200, 2, 0},
		"DELETE":                        {"DELETE", "", true, false, 200, 2, 0},
		"PUT without a body":            {"PUT", "", true, false, 200, 2, 0},
		"POST":                          {"POST", "", true, false, 502, 1, 0},
		"PATCH":                         {"PATCH", "", true, false, 502, 1, 0},
		"PUT with a body":               {"PUT", "body", true, false, 502, 1, 0},
		"GET, part of the answer came":  {"GET", "", true, true, 502, 1, 0},
		"GET, the replica was to stay":  {"GET", "", false, false, 502, 2, 0},
		"POST, the replica was to stay": {"POST", "body", false, false, 502, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var b *bundle
			var calls atomic.Int32
			ends := raw(t, func(conn net.Conn, r *bufio.Reader) {
				if len(readHead(r)) == 0 {
					return
				}
				calls.Add(1)
				_, _ = io.CopyN(io.Discard, r, int64(len(c.body)))
				if c.drained && c.late > 0 {
					late := time.AfterFunc(c.late, func() { b.drain(0) })
					t.Cleanup(func() { late.Stop() })
				} else if c.drained {
					b.drain(0)
				}
				if c.some {
					_, _ = io.WriteString(conn, "HTTP/1.1 20")
				}
			})
			stays := serve(t, func(w http.ResponseWriter, _ *http.Request) {
				calls.Add(1)
				w.Header().Set("X-From", "the other")
			})
			b = setup(t, ends, stays)
			hold, _ := b.fn.Choose(load.Sync, nil) // the first call goes to the replica that ends
			if hold.Name == "fn-fib-0" {
				hold.End()
				hold, _ = b.fn.Choose(load.Sync, nil)
			}
			defer hold.End()
			req, err := http.NewRequestWithContext(t.Context(), c.method, b.url+"/function/fib", strings.NewReader(c.body))
			if err != nil {
				t.Fatal(err)
			}
			resp, err := testkit.Client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if resp.StatusCode != c.status || calls.Load() != c.calls || (c.status == 200) != (resp.Header.Get("X-From") != "") {
				t.Errorf("%d after %d calls, want %d after %d", resp.StatusCode, calls.Load(), c.status, c.calls)
			}
		})
	}
}
