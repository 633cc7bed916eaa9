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

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// applySpec replaces the function's specification.
func (p *testProxy) applySpec(spec *function.Specification) {
	rec := proto.Clone(p.record).(*wire.FunctionRecord)
	rec.Version.Seq++
	p.replicaSet.Apply(rec, spec)
}

// postWithPauses sends a chunked body, pausing after each chunk. If pause is 0, it never ends the body.
//
// The first pause begins when the function reports the request on arrivals. If it began earlier, a slow edge would see
// only a part of it, and take the body for one that trickles.
func (p *testProxy) postWithPauses(
	t *testing.T, arrivals <-chan struct{}, chunkCount int, pause time.Duration,
) (status int, response string) {
	t.Helper()
	for len(arrivals) > 0 { // of a request that had no pause
		<-arrivals
	}
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\n")
	for i := range chunkCount {
		fmt.Fprint(c, "1\r\nx\r\n")
		if i == 0 && pause > 0 {
			select {
			case <-arrivals:
			case <-time.After(testkit.Deadline):
				t.Fatal("the function did not receive the request")
			}
		}
		notify.Sleep(t.Context(), pause)
	}
	if pause > 0 { // otherwise stall until the edge responds
		fmt.Fprint(c, "0\r\n\r\n")
	}
	_ = c.SetReadDeadline(time.Now().Add(testkit.Deadline))
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

// Some sources, such as a piped database dump, pause repeatedly.
func TestCallerIdleTimeoutAppliesToUploadPauses(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	arrivals := make(chan struct{}, 16) // more than this test sends
	p := startProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		arrivals <- struct{}{}
		_, _ = io.Copy(w, r.Body)
	}))
	edgetest.RetryAfterStall(t, time.Second, func(timeout time.Duration) error {
		p.forwarder.CallerIdleTimeout = timeout
		if status, body := p.postWithPauses(t, arrivals, 3, timeout*7/10); status != 200 || body != "xxx" {
			return fmt.Errorf("pauses that are short enough: %d %s", status, body)
		}
		return nil
	})
	p.forwarder.CallerIdleTimeout = 100 * time.Millisecond
	status, body := p.postWithPauses(t, arrivals, 1, 0)
	if status != 408 || !strings.Contains(body, "SlimFaas/CallerIdleTimeout") ||
		!strings.Contains(body, "EDGE_CALLER_IDLE_TIMEOUT") {
		t.Errorf("a pause that is too long: %d %s", status, body)
	}
	edgetest.RetryAfterStall(t, time.Second, func(timeout time.Duration) error {
		p.callTimeout = timeout // the header timeout must not count the caller's pauses
		for _, idleTimeout := range []time.Duration{5 * timeout, function.NoTimeout} {
			p.applySpec(&function.Specification{NumberParallelRequestPerPod: 10, CallerIdleTimeout: idleTimeout})
			if status, body := p.postWithPauses(t, arrivals, 1, timeout*3/2); status != 200 || body != "x" {
				return fmt.Errorf("a pause within the annotation's %v: %d %s", idleTimeout, status, body)
			}
		}
		return nil
	})
}

// An HTTP/2 caller that stops reading is disconnected, but one that only pauses briefly is not.
func TestCallerIdleTimeoutAppliesToHTTP2Downloads(t *testing.T) {
	t.Parallel()
	const bodySize = 16 << 20
	edgetest.RetryAfterStall(t, 500*time.Millisecond, func(timeout time.Duration) error {
		p := startProxy(t, startFunction(t, func(w http.ResponseWriter, _ *http.Request) {
			for range bodySize >> 20 {
				_, _ = w.Write(make([]byte, 1<<20))
			}
		}))
		p.forwarder.CallerIdleTimeout = timeout
		var protocols http.Protocols
		protocols.SetUnencryptedHTTP2(true)
		transport := &http.Transport{Protocols: &protocols}
		defer transport.CloseIdleConnections()
		for _, c := range []struct {
			pause        time.Duration
			wantComplete bool
		}{{timeout * 2 / 5, true}, {0, false}} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.url+"/function/fib", http.NoBody)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := transport.RoundTrip(req)
			if err != nil {
				return err
			}
			if c.wantComplete {
				notify.Sleep(t.Context(), c.pause)
			} else {
				testkit.Eventually(t, 10*time.Second, "the stalled caller is disconnected", func() bool {
					return p.tracker.ActiveCount() == 0
				})
			}
			n, err := io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
			if c.wantComplete != (n == bodySize && err == nil) {
				return fmt.Errorf("%d bytes, %w; want all: %v", n, err, c.wantComplete)
			}
		}
		return nil
	})
}
