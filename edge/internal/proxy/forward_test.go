package proxy_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/grpcwire"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fastPathEnv is set when this package's tests run a second time with the server's fast path, its own parser
// for simple requests. httpserver.Options.Plain turns the fast path on.
const fastPathEnv = "SLIMFAAS_TEST_PLAIN"

func TestPackageAgainOnFastPath(t *testing.T) {
	testkit.RerunWithEnv(t, fastPathEnv, "")
}

// testProxy is an HTTP server with only a Forwarder, in front of the replicas of the function "fib".
type testProxy struct {
	url        string
	addr       string
	replicaSet *replica.Set
	record     *wire.FunctionRecord
	fn         *replica.Function
	tracker    *loadreport.Tracker
	// callTimeout is both the failover timeout and the response header timeout.
	callTimeout        time.Duration
	peerIsTrustedProxy bool
	callerIsInternal   bool
	forwarder          *proxy.Forwarder
	handler            http.Handler // may be replaced before the first request

	mu        sync.Mutex
	deadlines []time.Time // guarded by mu; see recordDeadlines
}

// startProxy starts a testProxy with a ready replica at each address.
func startProxy(t *testing.T, addresses ...string) *testProxy {
	t.Helper()
	p := &testProxy{tracker: loadreport.NewTracker(), callTimeout: testkit.Deadline}
	set := replica.NewSet(p.tracker)
	rec := &wire.FunctionRecord{Name: "fib", Version: &wire.Version{Epoch: 1, Seq: 1}}
	for i, address := range addresses {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			t.Fatal(err)
		}
		n, _ := strconv.Atoi(port)
		rec.Replicas = append(rec.Replicas, &wire.Replica{
			Name:  fmt.Sprint("fn-fib-", i),
			Host:  host,
			Ports: []uint32{uint32(n)},
			State: wire.ReplicaState_REPLICA_STATE_READY,
		})
	}
	set.Apply(rec, &function.Specification{NumberParallelRequestPerPod: 10})
	p.replicaSet = set
	p.record = rec
	p.fn, _ = set.Get("fib")
	pool := upstream.New()
	t.Cleanup(pool.Close)
	f := proxy.New(pool, slog.New(slog.DiscardHandler))
	p.forwarder = f
	p.handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if grpcwire.IsCall(r) {
			w = &grpcwire.Writer{ResponseWriter: w}
		}
		parsedRoute := route.Parse(r.RequestURI)
		lease, ok := p.fn.TryLeaseReplica(loadreport.Sync, nil)
		if !ok {
			http.Error(w, "no replica", http.StatusTeapot)
			return
		}
		caller := access.NewPrincipal(access.Caller{}, access.Keys{IsOperator: p.callerIsInternal}, access.Settings{}, nil)
		f.Serve(w, r, proxy.Call{
			Start:                time.Now(),
			Path:                 parsedRoute.Subpath,
			Query:                parsedRoute.Query,
			ForceQuery:           parsedRoute.HasQuery,
			InitialLease:         lease,
			HeaderTimeout:        p.callTimeout,
			KeepForwardedHeaders: p.peerIsTrustedProxy,
			Caller:               &caller,
			TryNextLease: func(wasTried func(*replica.Replica) bool) (*replica.Lease, bool) {
				return p.fn.TryLeaseReplica(loadreport.Sync, wasTried)
			},
			WaitForLease:    func(bool) (*replica.Lease, bool) { return nil, false },
			FailoverTimeout: p.callTimeout,
		})
	})
	if socket.IsSimulated() { // the features of package httpserver need real sockets
		p.addr = startFunction(t, p.handler.ServeHTTP)
		p.url = "http://" + p.addr
		return p
	}
	srv := httpserver.New(httpserver.Options{
		Name:  "test",
		Plain: os.Getenv(fastPathEnv) != "",
		Log:   slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			w http.ResponseWriter, r *http.Request,
		) {
			p.handler.ServeHTTP(w, r)
		}),
	})
	if err := srv.Listen(t.Context(), "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Run(ctx, 0) // the error only reports connections closed at shutdown
	}()
	t.Cleanup(func() { stop(); <-done })
	p.addr = srv.Addr().String()
	p.url = "http://" + p.addr
	return p
}

// startFunction starts an HTTP server and returns its address.
func startFunction(t *testing.T, h http.HandlerFunc) string {
	t.Helper()
	l, err := socket.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &httptest.Server{Listener: l, Config: &http.Server{Handler: h}}
	srv.Start()
	t.Cleanup(srv.Close)
	return srv.Listener.Addr().String()
}

// startRawFunction starts a TCP server that calls h for each connection, and returns its address.
func startRawFunction(t *testing.T, h func(net.Conn, *bufio.Reader)) string {
	t.Helper()
	l, err := socket.Listen(t.Context(), "127.0.0.1:0")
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
			go func() {
				defer c.Close()
				h(c, bufio.NewReader(c))
			}()
		}
	}()
	return l.Addr().String()
}

// readHeaderLines reads a message's start line and header, and returns the lines.
func readHeaderLines(r *bufio.Reader) []string {
	var lines []string
	for {
		line, err := r.ReadString('\n')
		line = strings.TrimRight(line, "\r\n")
		if err != nil || line == "" {
			return lines
		}
		lines = append(lines, line)
	}
}

// unusedAddress returns a loopback address on which nothing listens.
func unusedAddress(t *testing.T) string {
	t.Helper()
	return testkit.FreeAddresses(t, 1)[0]
}

// sendRaw writes a literal request to the proxy and returns the response and its body.
func (p *testProxy) sendRaw(t *testing.T, method, request string) (*http.Response, string) {
	t.Helper()
	c, err := new(socket.Dialer).Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: method})
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(resp.Body)
	return resp, string(body)
}

// waitForIdle waits until no call is counted as open.
func (p *testProxy) waitForIdle(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, 5*time.Second, "no call is counted any more", func() bool {
		return p.tracker.ActiveCount() == 0
	})
}

func TestRequestTargetIsForwardedVerbatim(t *testing.T) {
	t.Parallel()
	p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		received := strings.Join(readHeaderLines(r), "\n")
		fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(received), received)
	}))
	for target, want := range map[string]string{
		"/function/fib":                      "/",
		"/function/fib/a/b/":                 "/a/b/",
		"/function/fib//a//b?":               "//a//b?",
		"/function/fib/%2Fx%3F%25%zz":        "", // net/http refuses the bad escape
		"/function/fib/%2Fx%3F%25?q=a+b;c/":  "/%2Fx%3F%25?q=a+b;c/",
		"/function/fib/a|b{c}\"^`/%2f":       "/a|b{c}\"^`/%2f",
		"/function/fib/../x/./y":             "/../x/./y",
		"/function/fib//h{/%2f?x=%zz&y=[]":   "//h{/%2f?x=%zz&y=[]",
		"/function/fib/caf\xc3\xa9/%C3%A9?é": "/caf\xc3\xa9/%C3%A9?é",
	} {
		resp, body := p.sendRaw(t, "GET", "GET "+target+" HTTP/1.1\r\nHost: edge\r\n\r\n")
		if want == "" {
			if resp.StatusCode != 400 {
				t.Errorf("status of GET %s = %d, want 400", target, resp.StatusCode)
			}
			continue
		}
		line, _, _ := strings.Cut(body, "\n")
		want = "GET " + want + " HTTP/1.1"
		if line != want {
			t.Errorf("%s: the function saw %q, want %q", target, line, want)
		}
	}
}

func TestHeadersAreFilteredInBothDirections(t *testing.T) {
	t.Parallel()
	receivedRequests := make(chan *http.Request, 1)
	p := startProxy(t, startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		receivedRequests <- r
		w.Header().Set("SlimFaas-Element-Id", "forged")
		w.Header().Set("X-SlimFaas-Other", "forged")
		w.Header().Set("Alt-Svc", "h3=\":443\"")
		w.Header().Set("Connection", "x-hop")
		w.Header().Set("X-Hop", "1")
		w.Header().Add("Set-Cookie", "a=1")
		w.Header().Add("Set-Cookie", "b=2")
		w.Header().Set("Location", "http://elsewhere/")
		w.WriteHeader(http.StatusFound)
	}))
	request := "GET /function/fib HTTP/1.1\r\nHost: my.host:99\r\nConnection: x-private, SlimFaas-Try-Number\r\n" +
		"X-Private: 1\r\nKeep-Alive: 3\r\n" +
		"slimfaas-try-number: 1\r\nX-SLIMFAAS-Job: a\r\nX-Forwarded-For: 10.0.0.1\r\nX-Forwarded-Proto: https\r\n" +
		"Forwarded: for=10.0.0.1\r\n" +
		"Idempotency-Key: k\r\nAuthorization: bearer value1\r\nX-Two: 1\r\nX-Two: 2\r\n\r\n"
	resp, _ := p.sendRaw(t, "GET", request)
	got := <-receivedRequests
	for _, name := range []string{
		"X-Private", "Keep-Alive", "Slimfaas-Try-Number", "X-Slimfaas-Job", "Forwarded", "Accept-Encoding", "User-Agent",
	} {
		if v, ok := got.Header[name]; ok {
			t.Errorf("the function saw %s: %q", name, v)
		}
	}
	for name, want := range map[string]string{
		"X-Forwarded-For": "127.0.0.1", "X-Forwarded-Proto": "http", "X-Forwarded-Host": "my.host:99", "Idempotency-Key": "k",
		"Authorization": "bearer value1",
	} {
		if v := got.Header.Get(name); v != want {
			t.Errorf("%s: %q, want %q", name, v, want)
		}
	}
	if got.Host == "my.host:99" || !strings.HasPrefix(got.Host, "127.0.0.1:") {
		t.Errorf("Host %q, want the replica's host and port", got.Host)
	}
	if v := got.Header["X-Two"]; len(v) != 2 {
		t.Errorf("X-Two at the function = %q, want 2 values", v)
	}
	if resp.StatusCode != 302 || resp.Header.Get("Location") != "http://elsewhere/" {
		t.Errorf("a redirect was not passed on: %d %q", resp.StatusCode, resp.Header)
	}
	for _, name := range []string{"Slimfaas-Element-Id", "X-Slimfaas-Other", "Alt-Svc", "X-Hop"} {
		if v, ok := resp.Header[name]; ok {
			t.Errorf("the caller saw %s: %q", name, v)
		}
	}
	if v := resp.Header["Set-Cookie"]; len(v) != 2 {
		t.Errorf("Set-Cookie of the response = %q, want 2 values", v)
	}

	p.peerIsTrustedProxy = true
	p.sendRaw(t, "GET", request)
	got = <-receivedRequests
	if v := got.Header.Get("X-Forwarded-For"); v != "10.0.0.1, 127.0.0.1" ||
		got.Header.Get("X-Forwarded-Proto") != "https" || got.Header.Get("Forwarded") == "" {
		t.Errorf("a trusted proxy's headers were not kept: %v", got.Header)
	}
	if _, ok := got.Header["Cookie"]; ok {
		t.Error("a cookie of one caller was replayed")
	}
}

func TestFailoverSkipsDeadReplicas(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	liveAddr := startFunction(t, func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		_, _ = io.Copy(w, r.Body)
	})
	p := startProxy(t, unusedAddress(t), unusedAddress(t), liveAddr)
	for range 10 {
		resp, err := testkit.Client.Post(p.url+"/function/fib", "text/plain", strings.NewReader("body"))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if resp.StatusCode != 200 {
			t.Fatalf("status with two of three replicas dead = %d, want 200; body: %s", resp.StatusCode, body)
		}
		if want := "body"; string(body) != want {
			t.Fatalf("echoed body = %q, want %q", body, want)
		}
	}
	if calls.Load() != 10 {
		t.Errorf("the function got %d calls, want 10", calls.Load())
	}
	p.waitForIdle(t)
}

// A lost packet, or a machine too busy to accept within one dial timeout, must not fail the call.
func TestReplicaWithFullBacklogIsRedialed(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	// The listener's accept backlog is full, so dials time out until unblock is called.
	listener, unblock := testkit.FullListener(t)
	srv := &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }),
		ReadHeaderTimeout: time.Minute,
	}
	p := startProxy(t, unusedAddress(t), listener.Addr().String())
	start := time.Now()
	served := make(chan struct{})
	time.AfterFunc(2*upstream.DialTimeout, func() {
		defer close(served)
		unblock()
		_ = srv.Serve(listener)
	})
	defer func() { _ = srv.Close(); <-served }()
	resp, err := testkit.Client.Post(p.url+"/function/fib", "text/plain", strings.NewReader("body"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != 200 {
		t.Fatalf("status once the replica accepts again = %d, want 200; body: %s", resp.StatusCode, body)
	}
	if want := "body"; string(body) != want {
		t.Fatalf("echoed body = %q, want %q", body, want)
	}
	if elapsed := time.Since(start); elapsed < upstream.DialTimeout {
		t.Errorf("responded after %v, so the first dial did not time out", elapsed)
	}
	p.waitForIdle(t)
}

func TestBusyReplicaGets503AfterConnectTimeout(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	// The listener's accept backlog is full, so dials time out.
	listener, _ := testkit.FullListener(t)
	p := startProxy(t, listener.Addr().String())
	// A replica that has responded before counts as busy rather than unreachable when its dials time out.
	earlierLease, _ := p.fn.TryLeaseReplica(loadreport.Sync, nil)
	earlierLease.MarkResponded()
	earlierLease.End()
	p.callTimeout = 800 * time.Millisecond
	start := time.Now()
	resp, body := p.sendRaw(t, "GET", "GET /function/fib HTTP/1.1\r\nHost: e\r\n\r\n")
	if elapsed := time.Since(start); resp.StatusCode != 503 ||
		!strings.Contains(body, "SlimFaas/NumberParallelRequestPerPodSync") || elapsed < p.callTimeout {
		t.Errorf("GET = %d %s after %v, want 503 that names the limit, after %v",
			resp.StatusCode, body, elapsed, p.callTimeout)
	}
	p.waitForIdle(t)
}

// An idle connection that the function has closed is no reason to fail a call, whatever its method and body.
func TestStaleIdleConnectionDoesNotFailCall(t *testing.T) {
	t.Parallel()
	closed := make(chan struct{})
	p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
		readHeaderLines(r)
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		_, _ = io.CopyN(io.Discard, r, int64(r.Buffered()))
		_ = c.Close() // without "Connection: close"
		closed <- struct{}{}
	}))
	for i := range 100 {
		method := []string{"GET", "POST", "DELETE", "HEAD", "PUT"}[i%5]
		body := strings.Repeat("x", i%3)
		resp, response := p.sendRaw(t, method,
			fmt.Sprintf("%s /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n%s", method, len(body), body))
		if resp.StatusCode != 200 {
			t.Fatalf("call %d, %s = %d %s, want 200", i, method, resp.StatusCode, response)
		}
		<-closed
	}
}

func TestUpstreamFailuresMapToProblems(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name        string
		address     string
		timeout     time.Duration
		status      int
		problemType string
	}{
		{"every replica refuses", unusedAddress(t), testkit.Deadline, 503, "unreachable"},
		{"closed before the headers", startRawFunction(t, func(_ net.Conn, r *bufio.Reader) {
			readHeaderLines(r)
		}), testkit.Deadline, 502, "bad-gateway"},
		{"response is not HTTP", startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
			readHeaderLines(r)
			_, _ = io.WriteString(c, "nonsense\r\n\r\n")
		}), testkit.Deadline, 502, "bad-gateway"},
		{"oversized response header", startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
			readHeaderLines(r)
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nX: "+strings.Repeat("x", 128<<10))
		}), testkit.Deadline, 502, "bad-gateway"},
		{"no headers in time", startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
			readHeaderLines(r)
			_, _ = io.ReadAll(r) // until the edge gives up
		}), 50 * time.Millisecond, 504, "timeout"},
		{"unrequested upgrade", startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
			readHeaderLines(r)
			_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		}), testkit.Deadline, 502, "bad-gateway"},
	} {
		edgetest.RetryAfterStall(t, c.timeout, func(timeout time.Duration) error {
			p := startProxy(t, c.address)
			p.callTimeout = timeout
			resp, body := p.sendRaw(t, "GET", "GET /function/fib HTTP/1.1\r\nHost: e\r\n\r\n")
			if resp.StatusCode != c.status || resp.Header.Get("Content-Type") != "application/problem+json" ||
				!strings.Contains(body, "urn:slimfaas:"+c.problemType) {
				return fmt.Errorf("%s: %d %s", c.name, resp.StatusCode, body)
			}
			if (c.status == 503) != (resp.Header.Get("Retry-After") != "") {
				t.Errorf("%s: Retry-After %q", c.name, resp.Header.Get("Retry-After"))
			}
			p.waitForIdle(t)
			return nil
		})
	}
}

// An invalid response gives a 502 whose parse error only internal callers see. It does not make the load
// balancer avoid the replica.
func TestInvalidResponseIsExplainedOnlyToInternalCallers(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		for response, reason := range map[string]string{
			"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: gzip\r\n\r\n0\r\n\r\n": "too many transfer encodings",
			"HTTP/1.1 200 OK\r\nTransfer-Encoding: identity\r\n\r\n":                                    "identity",
			"HTTP/1.1 200 OK\r\nX-Debug value\r\n\r\n":                                                  "X-Debug value",
			"HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x",
				128<<10) + "\r\n\r\n": "exceed 65536 bytes",
			"SSH-2.0-OpenSSH_9.2\r\n\r\n": "SSH-2.0",
		} {
			p := startProxy(t, startRawFunction(t, func(c net.Conn, r *bufio.Reader) {
				readHeaderLines(r)
				_, _ = io.WriteString(c, response)
			}))
			for _, p.callerIsInternal = range []bool{false, true} {
				for range 3 { // enough failures for the replica to be avoided, if they counted against it
					resp, body := p.sendRaw(t, "GET", "GET /function/fib HTTP/1.1\r\nHost: e\r\n\r\n")
					if resp.StatusCode != 502 || !strings.Contains(body, "not valid HTTP") ||
						strings.Contains(body, reason) != p.callerIsInternal {
						t.Errorf("%.80q, internal %v: %d %s", response, p.callerIsInternal, resp.StatusCode, body)
					}
				}
			}
			if n := p.replicaSet.TimesReplicasAvoided(); n != 0 {
				t.Errorf("%.80q: the replica is suspected", response)
			}
		}
	})
}
