package proxy_test

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A stalled body must release its replica, and the function must see the request fail. The minimum rate is
// tested in package bodyrate.
func TestStalledBodyGets408(t *testing.T) {
	t.Parallel()
	readErr := make(chan error, 1)
	p := startProxy(t, startFunction(t, func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.ReadAll(r.Body)
		readErr <- err
	}))
	p.forwarder.CallerIdleTimeout = 200 * time.Millisecond
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 1000\r\n\r\nbegin")
	_ = c.SetReadDeadline(time.Now().Add(testkit.Deadline))
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusRequestTimeout {
		t.Errorf("status for a stalled body = %d, want 408", resp.StatusCode)
	}
	if !resp.Close {
		t.Error("the response to a stalled body keeps the connection, want Connection: close")
	}
	if want := "body-too-slow"; !strings.Contains(string(body), want) {
		t.Errorf("response body = %q, want it to contain %q", body, want)
	}
	if err := <-readErr; err == nil {
		t.Error("the function saw a truncated body as complete")
	}
	p.waitForIdle(t)
}

// The body's read deadline must not affect the next request on the connection.
func TestReadDeadlineIsClearedAfterBody(t *testing.T) {
	t.Parallel()
	p := startProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		n, err := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n, err)
	}))
	p.recordDeadlines()
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	reader := bufio.NewReader(c)
	for range 2 {
		fmt.Fprint(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 20000\r\n\r\n")
		for range 10 { // too large for the fast path, which would read it without that deadline
			fmt.Fprint(c, strings.Repeat("x", 2000))
		}
		resp, err := http.ReadResponse(reader, nil)
		if err != nil {
			t.Fatal(err)
		}
		if body, _ := io.ReadAll(resp.Body); string(body) != "20000 <nil>" {
			t.Errorf("bytes and error that the function read = %q (status %d), want %q", body, resp.StatusCode, "20000 <nil>")
		}
		if !p.deadlineWasSetAndCleared(t) {
			t.Error("read deadline still set after the body was read")
		}
	}
}

// Once the response has begun, both sides of a bidirectional stream may be silent.
func TestReadDeadlineIsClearedOnceResponseBegins(t *testing.T) {
	t.Parallel()
	p := startProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		first := make([]byte, 1) // ensures that the edge has begun to read the body
		if _, err := io.ReadFull(r.Body, first); err != nil {
			t.Error(err)
		}
		w.WriteHeader(http.StatusOK)
		_, _ = w.Write(first)
		w.(http.Flusher).Flush()
		_, _ = io.Copy(w, r.Body)
	}))
	p.recordDeadlines()
	pipeReader, pipeWriter := io.Pipe()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, p.url+"/function/fib",
		io.MultiReader(strings.NewReader("1"), pipeReader))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := testkit.Client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if !p.deadlineWasSetAndCleared(t) {
		t.Error("read deadline still set after the response began")
	}
	if _, err := pipeWriter.Write([]byte("late")); err != nil {
		t.Fatal(err)
	}
	_ = pipeWriter.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Errorf("reading the response body: %v", err)
	}
	if want := "1late"; string(body) != want {
		t.Errorf("echoed body = %q, want %q", body, want)
	}
}

func TestMethodsAndBodies(t *testing.T) {
	t.Parallel()
	p := startProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("X-Saw", fmt.Sprint(r.Method, " ", r.ContentLength, " ", len(body), " ", r.TransferEncoding))
		w.Header().Set("Content-Length", "5")
		_, _ = io.WriteString(w, "hello")
	}))
	for _, c := range []struct{ method, body, want string }{
		{"GET", "", "GET 0 0 []"},
		{"HEAD", "", "HEAD 0 0 []"},
		{"OPTIONS", "", "OPTIONS 0 0 []"},
		{"POST", "", "POST 0 0 []"},
		{"DELETE", "body", "DELETE 4 4 []"},
		{"GET", "body", "GET 4 4 []"},
		{"PUT", "body", "PUT 4 4 []"},
		{"PATCH", "body", "PATCH 4 4 []"},
	} {
		resp, _ := p.sendRaw(t, c.method,
			fmt.Sprintf("%s /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n%s", c.method, len(c.body), c.body))
		if got := resp.Header.Get("X-Saw"); got != c.want {
			t.Errorf("%s: the function saw %q, want %q", c.method, got, c.want)
		}
		if resp.ContentLength != 5 {
			t.Errorf("%s: Content-Length of the response = %d, want 5", c.method, resp.ContentLength)
		}
	}
	resp, _ := p.sendRaw(t, "POST",
		"POST /function/fib HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n")
	if got := resp.Header.Get("X-Saw"); got != "POST -1 3 [chunked]" {
		t.Errorf("chunked POST: the function saw %q, want %q", got, "POST -1 3 [chunked]")
	}
	p.waitForIdle(t)
}

func TestLargeBodyIsStreamedUnchanged(t *testing.T) {
	t.Parallel()
	p := startProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		if err := http.NewResponseController(w).EnableFullDuplex(); err != nil { // it responds while it reads
			t.Error(err)
		}
		_, _ = io.Copy(w, r.Body)
	}))
	body := make([]byte, 8<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(body)
	// MultiReader hides the length, so the body is chunked.
	resp, err := testkit.Client.Post(p.url+"/function/fib", "application/octet-stream",
		io.MultiReader(bytes.NewReader(body)))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	h := sha256.New()
	if n, err := io.Copy(h, resp.Body); err != nil || n != int64(len(body)) {
		t.Fatalf("reading the echo = %d bytes, %v, want %d bytes", n, err, len(body))
	}
	if sum := sha256.Sum256(body); !bytes.Equal(h.Sum(nil), sum[:]) {
		t.Error("the bytes differ")
	}
}

func TestOversizedBodyGets413(t *testing.T) {
	t.Parallel()
	p := startProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
	}))
	innerHandler := p.handler
	p.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, 100)
		innerHandler.ServeHTTP(w, r)
	})
	resp, body := p.sendRaw(t, "POST", "POST /function/fib HTTP/1.1\r\nHost: e\r\n"+
		"Transfer-Encoding: chunked\r\n\r\n80\r\n"+strings.Repeat("x", 128)+"\r\n0\r\n\r\n")
	if resp.StatusCode != 413 {
		t.Errorf("status for a body over the limit = %d, want 413", resp.StatusCode)
	}
	if want := "100 bytes (EDGE_MAX_BODY_BYTES"; !strings.Contains(body, want) {
		t.Errorf("response body = %q, want it to contain %q", body, want)
	}
	p.waitForIdle(t)
}

func TestMalformedBodyGets400WithoutSuspectingReplica(t *testing.T) {
	t.Parallel()
	for name, body := range map[string]string{
		"invalid chunk size": "zz\r\nhello\r\n0\r\n\r\n", "invalid trailer": "5\r\nhello\r\n0\r\nno field\r\n\r\n",
		"no CRLF after a chunk": "5\r\nhelloXX0\r\n\r\n",
	} {
		// A dial that times out during a stall does count against the replica.
		edgetest.RetryAfterStall(t, upstream.DialTimeout, func(time.Duration) error {
			p := startProxy(t, startFunction(t, func(_ http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
			}))
			for range 4 { // enough failures to mark the replica as faulty, if they counted against it
				resp, problem := p.sendRaw(t, "POST",
					"POST /function/fib HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\n"+body)
				if resp.StatusCode != 400 || !resp.Close {
					t.Errorf("%s: %d %s, closes: %v", name, resp.StatusCode, problem, resp.Close)
				}
			}
			p.waitForIdle(t)
			if n := p.replicaSet.TimesReplicasAvoided(); n != 0 {
				return fmt.Errorf("%s: the replica was suspected", name)
			}
			return nil
		})
	}
}

func TestSlowUploadDoesNotTriggerHeaderTimeout(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	edgetest.RetryAfterStall(t, time.Second, func(timeout time.Duration) error {
		p := startProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }))
		p.callTimeout = timeout
		r, w := io.Pipe()
		go func() {
			for range 6 {
				_, _ = io.WriteString(w, "x")
				time.Sleep(p.callTimeout / 4) // a slow caller
			}
			_ = w.Close()
		}()
		resp, err := testkit.Client.Post(p.url+"/function/fib", "text/plain", r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != 200 || string(body) != "xxxxxx" {
			return fmt.Errorf("%d %q", resp.StatusCode, body)
		}
		return nil
	})
}

func TestEarlyResponseEndsCallWithIncompleteBody(t *testing.T) {
	t.Parallel()
	p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		readHeaderLines(r)
		_, _ = io.WriteString(c, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\n\r\nno")
		_, _ = io.Copy(io.Discard, r)
	}))
	c, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
	fmt.Fprint(c, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: 1000000\r\n\r\npart")
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != 401 {
		t.Fatalf("status of the early response = %d, want 401; body: %s", resp.StatusCode, body)
	}
	if want := "no"; string(body) != want {
		t.Fatalf("body of the early response = %q (read error: %v), want %q", body, err, want)
	}
	p.waitForIdle(t)
}

// deadlineRecorder is a ResponseWriter that records the read deadlines set on it.
type deadlineRecorder struct {
	http.ResponseWriter
	proxy *testProxy
}

func (d deadlineRecorder) SetReadDeadline(t time.Time) error {
	d.proxy.mu.Lock()
	d.proxy.deadlines = append(d.proxy.deadlines, t)
	d.proxy.mu.Unlock()
	return http.NewResponseController(d.ResponseWriter).SetReadDeadline(t)
}

func (d deadlineRecorder) Unwrap() http.ResponseWriter { return d.ResponseWriter }

// recordDeadlines makes the proxy record the read deadlines that it sets, for deadlineWasSetAndCleared.
func (p *testProxy) recordDeadlines() {
	innerHandler := p.handler
	p.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		innerHandler.ServeHTTP(deadlineRecorder{w, p}, r)
	})
}

// deadlineWasSetAndCleared reports whether a read deadline was set and then cleared since the last call.
func (p *testProxy) deadlineWasSetAndCleared(t *testing.T) bool {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	deadlines := p.deadlines
	p.deadlines = nil
	wasSet := slices.ContainsFunc(deadlines, func(deadline time.Time) bool { return !deadline.IsZero() })
	return wasSet && deadlines[len(deadlines)-1].IsZero()
}
