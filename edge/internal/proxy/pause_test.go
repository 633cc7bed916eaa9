package proxy_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// annotate the function anew.
func (b *bundle) annotate(spec *function.Specification) {
	rec := proto.Clone(b.record).(*wire.FunctionRecord)
	rec.Version.Seq++
	b.set.Apply(rec, spec)
}

// pausing posts pieces with pauses of the caller's own in between. Without pauses the body has no end.
func (b *bundle) pausing(t *testing.T, pieces int, pause time.Duration) (status int, answer string) {
	t.Helper()
	c, err := net.Dial("tcp", b.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\n")
	for range pieces {
		fmt.Fprint(c, "1\r\nx\r\n")
		notify.Pause(t.Context(), pause)
	}
	if pause > 0 { // else the caller falls silent, and waits for the edge
		fmt.Fprint(c, "0\r\n\r\n")
	}
	_ = c.SetReadDeadline(time.Now().Add(20 * time.Second))
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

// The pipe of a dump is silent again and again.
func TestACallerMayPause(t *testing.T) {
	t.Parallel()
	b := setup(t, serve(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }))
	b.forward.CallerIdle = time.Second
	if status, body := b.pausing(t, 3, 700*time.Millisecond); status != 200 || body != "xxx" {
		t.Errorf("pauses that are short enough: %d %s", status, body)
	}
	b.forward.CallerIdle = 100 * time.Millisecond
	status, body := b.pausing(t, 1, 0)
	if status != 408 || !strings.Contains(body, "SlimFaas/CallerIdleTimeout") || !strings.Contains(body, "EDGE_CALLER_IDLE_TIMEOUT") {
		t.Errorf("a pause that is too long: %d %s", status, body)
	}
	b.timeout = time.Second // for the answer, and not for the caller
	for _, idle := range []time.Duration{5 * time.Second, function.Never} {
		b.annotate(&function.Specification{NumberParallelRequestPerPod: 10, CallerIdleTimeout: idle})
		if status, body := b.pausing(t, 1, 1500*time.Millisecond); status != 200 || body != "x" {
			t.Errorf("a pause within the annotation's %v: %d %s", idle, status, body)
		}
	}
}

// Over HTTP/2 a caller that takes nothing holds a replica as well, and one that takes something is left alone.
func TestAPausedDownloadOverHTTP2(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	b := setup(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
		for range size >> 20 {
			_, _ = w.Write(make([]byte, 1<<20))
		}
	}))
	b.forward.CallerIdle = 500 * time.Millisecond
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &protocols}
	defer transport.CloseIdleConnections()
	for _, c := range []struct {
		pause time.Duration
		whole bool
	}{{200 * time.Millisecond, true}, {0, false}} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, b.url+"/function/fib", http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		if c.whole {
			notify.Pause(t.Context(), c.pause) // the caller's own
		} else {
			testkit.Eventually(t, 10*time.Second, "a caller that takes nothing is cut", func() bool { return b.tracker.Open() == 0 })
		}
		n, err := io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		if c.whole != (n == size && err == nil) {
			t.Errorf("%d bytes, %v; want all: %v", n, err, c.whole)
		}
	}
}
