package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// faultyFunction is a raw HTTP server that breaks the protocol in the way that the request path names.
type faultyFunction struct {
	url         string
	disconnects atomic.Int64 // connections that the edge closed during a response
}

func (f *faultyFunction) listen(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f.url = "http://" + l.Addr().String()
	ctx, cancel := context.WithCancel(t.Context())
	var conns sync.WaitGroup
	conns.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			conns.Go(func() {
				defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
				defer conn.Close()
				f.serve(conn)
			})
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = l.Close()
		conns.Wait()
	})
}

func (f *faultyFunction) serve(conn net.Conn) {
	reader := bufio.NewReader(conn)
	for {
		r, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		writeSlowly := func(text string, interval time.Duration) bool {
			for i := range len(text) {
				if _, err := conn.Write([]byte{text[i]}); err != nil {
					f.disconnects.Add(1)
					return false
				}
				harness.Sleep(interval)
			}
			return true
		}
		send := func(format string, args ...any) { _, _ = fmt.Fprintf(conn, format, args...) }
		switch strings.TrimPrefix(r.URL.Path, "/") {
		case "never":
			_, _ = io.Copy(io.Discard, reader) // until the edge disconnects
			f.disconnects.Add(1)
			return
		case "header-slowly":
			if !writeSlowly("HTTP/1.1 200 OK\r\nX-A: "+strings.Repeat("a", 1000), 200*time.Millisecond) {
				return
			}
		case "stream":
			send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
			for {
				if _, err := io.WriteString(conn, "5\r\nhello\r\n"); err != nil {
					f.disconnects.Add(1)
					return
				}
				harness.Sleep(20 * time.Millisecond)
			}
		case "dies-before":
			return
		case "dies-in-head":
			send("HTTP/1.1 200 OK\r\nContent-Le")
			return
		case "dies-in-length":
			send("HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n%s", strings.Repeat("x", 500))
			return
		case "dies-in-chunks":
			send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3e8\r\n%s", strings.Repeat("x", 500))
			return
		case "dies-between-chunks":
			send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n")
			return
		case "says-more":
			send("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello, and HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nforged")
		case "informs":
			for range 10_000 {
				if _, err := io.WriteString(conn, "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n"); err != nil {
					return
				}
			}
			send("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello")
		case "trailers":
			send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n")
			for i := range 10_000 {
				if _, err := fmt.Fprintf(conn, "X-T%d: t\r\n", i); err != nil {
					return
				}
			}
			send("\r\n")
		case "no-http":
			send("SSH-2.0-OpenSSH_9.2\r\n\r\n")
			return
		case "two-lengths":
			send("HTTP/1.1 200 OK\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello!")
		default:
			send("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello")
		}
	}
}

// testFaultyFunctions checks how the edge handles broken functions. If a function does not respond, the caller gets 504
// at the timeout. A crash before the response leads to one retry or a 502, and a crash during the response is visible
// to the caller. No bytes of one response may leak into another. Other functions may be slowed by at most a factor of
// two. A 504 must arrive within 10 % of the timeout, and a stream must end within 1 s after its caller disconnects.
func testFaultyFunctions(t *testing.T, c *cluster.Cluster, chaos harness.Chaos, function *faultyFunction) {
	const httpTimeout = 2 * time.Second // of the function "impatient"; "misbehaving" has the default
	client := &http.Client{Timeout: testkit.Deadline}
	defer client.CloseIdleConnections()
	get := func(name, path string) (status int, body string, elapsed time.Duration, err error) {
		start := time.Now()
		res, err := client.Get(c.URL(0) + "/function/" + name + "/" + path)
		if err != nil {
			return 0, "", time.Since(start), err
		}
		defer res.Body.Close()
		raw, err := io.ReadAll(res.Body)
		return res.StatusCode, string(raw), time.Since(start), err
	}
	otherFunctionP99 := func() time.Duration {
		var latencies []time.Duration
		for range chaos.ChooseSize(50, 1000) {
			start := time.Now()
			status, body, err := c.Get(0, "/function/echo/")
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				t.Errorf("a call of another function: %v", err)
			}
			latencies = append(latencies, time.Since(start))
		}
		return testkit.Percentile(latencies, 99)
	}
	baselineP99 := otherFunctionP99()
	var wg sync.WaitGroup
	for _, path := range []string{"never", "header-slowly"} {
		for range chaos.ChooseSize(4, 50) {
			wg.Go(func() {
				status, body, elapsed, err := get("impatient", path)
				if err != nil || status != http.StatusGatewayTimeout || !strings.Contains(body, "urn:slimfaas:") {
					t.Errorf("GET /%s of impatient = %d %s, %v, want 504 with a problem of SlimFaas", path, status, body, err)
				}
				chaos.CheckDuration(t, "e9_answer_of_"+path, elapsed, httpTimeout*11/10)
			})
		}
	}
	if p99 := otherFunctionP99(); chaos.IsFullSize { // a quick run has too few samples for a percentile
		chaos.CheckDuration(t, "e9_p99_of_another_function", p99, 2*baselineP99+time.Millisecond)
	}
	wg.Wait()
	c.Eventually(time.Second, "their slots are free", func() error { return checkNoneInFlight(c) })

	for range chaos.ChooseSize(10, 1000) {
		for path, want := range map[string]string{
			"dies-before":         "502",
			"dies-in-head":        "502",
			"no-http":             "502",
			"two-lengths":         "502",
			"dies-in-length":      "an error",
			"dies-in-chunks":      "an error",
			"dies-between-chunks": "an error",
			"says-more":           "200 hello",
			"fine":                "200 hello",
		} {
			status, body, _, err := get("misbehaving", path)
			got := fmt.Sprint(status)
			if err != nil {
				got = "an error"
			} else if status == 200 {
				got += " " + body
			}
			if got != want {
				t.Errorf("GET /%s of misbehaving = %d %q, %v, want %s", path, status, body, err, want)
			}
		}
	}
	// Responses with thousands of 1xx headers or trailers must end in a 502, an error or the full body, and
	// never hang.
	for _, path := range []string{"informs", "trailers"} {
		if status, body, _, err := get("misbehaving", path); err == nil && status != 502 && body != "hello" {
			t.Errorf(`GET /%s of misbehaving = %d %q, want 502, an error or the body "hello"`, path, status, body)
		}
	}

	// When the caller of a stream disconnects, the function's connection must be closed immediately.
	disconnectsBefore := function.disconnects.Load()
	streamCount := chaos.ChooseSize(20, 200)
	streamURL := c.URL(0) + "/function/misbehaving/stream"
	if chaos.IsFullSize { // the streams must outlast the timeout
		streamURL = c.URL(0) + "/function/impatient/stream"
	}
	streamCtx, cancel := context.WithCancel(t.Context())
	var openStreams atomic.Int64
	for range streamCount {
		wg.Go(func() {
			req, err := http.NewRequestWithContext(streamCtx, http.MethodGet, streamURL, nil)
			if err != nil {
				t.Error(err)
				return
			}
			res, err := http.DefaultTransport.RoundTrip(req)
			if err != nil {
				t.Errorf("a stream: %v", err)
				return
			}
			defer res.Body.Close()
			openStreams.Add(1)
			if _, err := io.Copy(io.Discard, res.Body); !errors.Is(err, context.Canceled) {
				t.Errorf("a stream ended by itself: %v", err)
			}
		})
	}
	c.Eventually(10*time.Second, "all stream", func() error {
		if openStreams.Load() < int64(streamCount) {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	pid := c.PID("edge-0")
	residentMiBBefore := harness.ResidentMiB(t, pid)
	if chaos.IsFullSize {
		harness.Sleep(time.Minute)
	}
	if residentMiB := harness.ResidentMiB(t, pid); chaos.IsFullSize && residentMiB > residentMiBBefore+20 {
		t.Errorf("%d streams: %.0f MiB, %.0f before", streamCount, residentMiB, residentMiBBefore)
	}
	cancel()
	start := time.Now()
	c.Eventually(5*time.Second, "the function sees the disconnects", func() error {
		if newDisconnects := function.disconnects.Load() - disconnectsBefore; newDisconnects < int64(streamCount) {
			return fmt.Errorf("%d of %d", newDisconnects, streamCount)
		}
		return nil
	})
	chaos.CheckDuration(t, "e10_streams_cancelled", time.Since(start), time.Second)
	wg.Wait()
	c.Eventually(time.Second, "their slots are free", func() error { return checkNoneInFlight(c) })
}

func checkNoneInFlight(c *cluster.Cluster) error {
	for _, gauge := range []string{
		`slimfaas_edge_in_flight{function="misbehaving"}`, `slimfaas_edge_streams{function="misbehaving"}`,
		`slimfaas_edge_in_flight{function="impatient"}`, `slimfaas_edge_streams{function="impatient"}`,
	} {
		if n, err := harness.SumEdgeMetric(c, gauge); err != nil || n != 0 {
			return fmt.Errorf("%s %v, %w", gauge, n, err)
		}
	}
	return nil
}
