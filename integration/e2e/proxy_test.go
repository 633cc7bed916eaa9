package e2e

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// probeFunction is a function that runs in the test process, so the test can observe and control the server
// side of a call.
type probeFunction struct {
	*httptest.Server
	signals sync.Map // "kind caseID" → chan struct{}
}

// echoedRequest is what probeFunction returns for any path that it has no special handler for.
type echoedRequest struct {
	URI    string
	Header http.Header
}

func newProbeFunction(t *testing.T) *probeFunction {
	t.Helper()
	function := &probeFunction{}
	function.Server = httptest.NewServer(function)
	t.Cleanup(function.Close)
	return function
}

// signalChan returns the channel for one kind of signal in one test case. The function sends "came" when a
// request has arrived and "gone" when its caller has disconnected. The test sends "next" to let the function
// continue.
func (f *probeFunction) signalChan(kind, caseID string) chan struct{} {
	c, _ := f.signals.LoadOrStore(kind+" "+caseID, make(chan struct{}, 1))
	return c.(chan struct{})
}

func (f *probeFunction) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	caseID := r.URL.Query().Get("case")
	signalDisconnect := func() { f.signalChan("gone", caseID) <- struct{}{} }
	switch r.URL.Path {
	case "/health":
	case "/wait": // respond only when the test signals "next"
		f.signalChan("came", caseID) <- struct{}{}
		select {
		case <-f.signalChan("next", caseID):
		case <-r.Context().Done():
			signalDisconnect()
		}
	case "/events":
		out.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(out, "data: first\n\n")
		_ = http.NewResponseController(out).Flush()
		select {
		case <-f.signalChan("next", caseID):
			_, _ = io.WriteString(out, "data: second\n\n")
		case <-r.Context().Done():
			signalDisconnect()
		}
	case "/body":
		sum, firstByte := sha256.New(), make([]byte, 1)
		_, _ = io.ReadFull(r.Body, firstByte)
		_, _ = sum.Write(firstByte)
		f.signalChan("came", caseID) <- struct{}{}
		n, err := io.Copy(sum, r.Body)
		fmt.Fprintf(out, "%x %d %v", sum.Sum(nil), n+1, err)
	case "/socket":
		conn, rw, err := http.NewResponseController(out).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
			"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n") // HAProxy checks it against testWebSocket's key
		_, _ = io.Copy(conn, rw)
	default:
		_ = json.NewEncoder(out).Encode(echoedRequest{URI: r.RequestURI, Header: r.Header})
	}
}

// proxyHost is the host name that the examples serve.
const proxyHost = "app.example.com"

// proxyClient calls a probeFunction through a proxy and an edge.
type proxyClient struct {
	function     *probeFunction
	address      string        // the proxy's host:port
	forwardedFor string        // the X-Forwarded-For that the function should see
	idleDuration time.Duration // a pause that the proxy must not treat as a timeout
	uploadBytes  int64
}

// do sends a request and returns the response with its body unread, or nil after reporting an error.
func (p proxyClient) do(
	ctx context.Context, t *testing.T, method, target string, body io.Reader, header ...string,
) *http.Response {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, p.idleDuration+testkit.Deadline)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, "http://"+p.address+"/", body)
	if err != nil {
		t.Error(err)
		return nil
	}
	r.Host = proxyHost
	path, query, _ := strings.Cut(target, "?")
	r.URL = &url.URL{Scheme: "http", Host: p.address, Opaque: path, RawQuery: query} // not normalized
	for i := 0; i < len(header); i += 2 {
		r.Header[header[i]] = []string{header[i+1]}
	}
	res, err := cluster.Client.Do(r)
	if err != nil {
		t.Errorf("sending %s %s through the proxy: %v", method, target, err)
		return nil
	}
	return res
}

// readOKBody reads the whole response body and checks that the status is 200.
func readOKBody(t *testing.T, res *http.Response) string {
	t.Helper()
	if res == nil {
		return ""
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		t.Errorf("response through the proxy = %d %q, %v, want 200", res.StatusCode, text, err)
	}
	return string(text)
}

// fetchEchoedRequest returns a request as the function received it.
func (p proxyClient) fetchEchoedRequest(t *testing.T, target string, header ...string) (got echoedRequest) {
	t.Helper()
	text := readOKBody(t, p.do(t.Context(), t, http.MethodGet, target, nil, header...))
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	return got
}

// waitForSignal waits for a signal from the function.
func (p proxyClient) waitForSignal(t *testing.T, kind, caseID string) {
	t.Helper()
	select {
	case <-p.function.signalChan(kind, caseID):
	case <-time.After(testkit.Deadline):
		t.Fatalf("the function did not signal %q", kind)
	}
}

// proxyHeaders carry information about the caller that only a proxy can know. Frameworks and login pages
// trust them.
var proxyHeaders = []string{
	"Forwarded", "X-Real-Ip",
	"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Prefix", "X-Forwarded-Port",
	"X-Forwarded-Server", "X-Forwarded-By", "X-Forwarded-Path", "X-Forwarded-Protocol", "X-Forwarded-Scheme",
	"X-Forwarded-Ssl", "X-Forwarded-Client-Cert", "X-Forwarded-User", "X-Forwarded-Email", "X-Forwarded-Groups",
	"X-Forwarded-Preferred-Username", "X-Forwarded-Access-Token",
}

// TestBehindProxies runs the examples of docs/operations/reverse-proxy.md. With SLIMFAAS_FULL=1, calls, uploads,
// streams and sockets last 70 s, beyond the 60 s timeout of many proxies, and uploads are 200 MiB.
func TestBehindProxies(t *testing.T) {
	externalIP := cluster.ExternalAddress(t)
	if externalIP == "" {
		t.Skip("this machine has no non-loopback address to act as an external caller")
	}
	parallelAfterSharedCluster(t)
	function := newProbeFunction(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{"EDGE_TRUSTED_PROXIES=127.0.0.1/32"},
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{Name: "open", DebugURL: function.URL, Annotations: map[string]string{"MaxBodySize": "1Gi"}},
			harness.Function{
				Name:        "closed",
				DebugURL:    function.URL,
				Annotations: map[string]string{"DefaultVisibility": "Private"},
			}),
	})
	p := proxyClient{
		function:     function,
		forwardedFor: externalIP,
		idleDuration: 100 * time.Millisecond,
		uploadBytes:  8 << 20,
	}
	if os.Getenv("SLIMFAAS_FULL") != "" {
		p.idleDuration = 70 * time.Second
		p.uploadBytes = 200 << 20
	}
	c.Eventually(10*time.Second, "the private function responds", func() error {
		status, body, err := c.Get(0, "/function/closed/")
		return harness.CheckStatus(status, 200, body, err)
	})
	edgeAddr := strings.TrimPrefix(c.URL(0), "http://")
	t.Run("no proxy", func(t *testing.T) { // the edge drops forged headers, and its log suggests EDGE_TRUSTED_PROXIES
		_, port, _ := net.SplitHostPort(edgeAddr)
		p := p
		p.address = net.JoinHostPort(externalIP, port)
		p.testForgedHeaders(t, "")
		c.With(t).Eventually(10*time.Second, "the log names EDGE_TRUSTED_PROXIES once", func() error {
			if n := strings.Count(c.Log("edge-0"), "EDGE_TRUSTED_PROXIES"); n != 1 {
				return fmt.Errorf("it is logged %d times", n)
			}
			return nil
		})
	})
	runConcurrently(t, proxyExamples, func(t *testing.T, name string, example proxyExample) {
		binary := proxies.Find(example.program)
		if binary == "" {
			t.Skipf("%s is not installed (%s)", example.program, example.installHint)
		}
		_, port, _ := net.SplitHostPort(testkit.FreeAddresses(t, 1)[0])
		example.start(t, binary, t.TempDir(), edgeAddr, port)
		p := p
		p.address, p.forwardedFor = net.JoinHostPort(externalIP, port), externalIP+", 127.0.0.1"
		c.With(t).Eventually(20*time.Second, name+" forwards to the edge", func() error {
			if status := statusThroughProxy(t, p.address, "/function/open/"); status != http.StatusOK {
				return fmt.Errorf("returned %d", status)
			}
			return nil
		})
		p.runAllChecks(t)
	})
}

// runConcurrently runs a subtest for each case, all at the same time. The subtests mostly wait, so they
// should not be limited by -parallel as with t.Parallel.
func runConcurrently[T any](t *testing.T, cases map[string]T, run func(t *testing.T, name string, one T)) {
	t.Helper()
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, one := range cases {
		wg.Go(func() { t.Run(name, func(t *testing.T) { run(t, name, one) }) })
	}
}

// statusThroughProxy returns the status of a GET through a proxy, or 0 if the request fails.
func statusThroughProxy(t *testing.T, address, path string) int {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = proxyHost
	res, err := cluster.Client.Do(r)
	if err != nil {
		return 0
	}
	_ = res.Body.Close()
	return res.StatusCode
}

func (p proxyClient) runAllChecks(t *testing.T) {
	runConcurrently(t, map[string]func(*testing.T, string){
		"forged internal address": p.testCannotForgeInternalAddress, "forged headers": p.testForgedHeaders,
		"path is unchanged": p.testPathIsUnchanged,
		"a long call":       p.testLongCall, "an upload": p.testStreamedUpload, "events": p.testServerSentEvents,
		"a WebSocket":        p.testWebSocket,
		"caller disconnects": p.testCallerDisconnects, "stream caller disconnects": p.testStreamCallerDisconnects,
	}, func(t *testing.T, _ string, run func(*testing.T, string)) { run(t, t.Name()) })
}

func (p proxyClient) testCannotForgeInternalAddress(t *testing.T, _ string) {
	if isOpenByManualsTest(t, p.address) {
		t.Error("the manual's test reaches the private function, want it not to")
	}
	for _, forgedHeaders := range [][]string{
		nil, {"X-Forwarded-For", "127.0.0.1"}, {"X-Forwarded-For", "127.0.0.2, 127.0.0.1"},
		{"Forwarded", "for=127.0.0.1"}, {"X-Real-Ip", "127.0.0.1"},
	} {
		res := p.do(t.Context(), t, "GET", "/function/closed/x", nil, forgedHeaders...)
		if res == nil {
			continue
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusNotFound {
			t.Errorf("an external caller with %q: %d, want 404", forgedHeaders, res.StatusCode)
		}
	}
}

func (p proxyClient) testForgedHeaders(t *testing.T, _ string) {
	forgedHeaders := []string{"X_Forwarded_User", "forged", "X-Mine", "kept"}
	for _, name := range proxyHeaders {
		forgedHeaders = append(forgedHeaders, name, "forged")
	}
	got := p.fetchEchoedRequest(t, "/function/open/head", forgedHeaders...)
	for name, values := range got.Header {
		isOriginalCopy := strings.HasPrefix(name, "X-Original-") // ingress-nginx copies the received values there
		if !isOriginalCopy && strings.Contains(strings.Join(values, ", "), "forged") {
			t.Errorf("the function sees the external caller's own %s: %q", name, values)
		}
	}
	for name, want := range map[string]string{
		"X-Forwarded-For": p.forwardedFor, "X-Forwarded-Proto": "http", "X-Forwarded-Host": proxyHost,
		"X-Forwarded-Prefix": "/function/open", "X-Mine": "kept",
	} {
		if got := got.Header.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func (p proxyClient) testPathIsUnchanged(t *testing.T, _ string) {
	const unusualTarget = "/a%2Fb//c/../d;e?x=%20&y"
	if got := p.fetchEchoedRequest(t, "/function/open"+unusualTarget); got.URI != unusualTarget {
		t.Errorf("the function sees %s, want %s", got.URI, unusualTarget)
	}
}

// testLongCall checks a call that stays silent for longer than typical proxy timeouts, as during a cold
// start.
func (p proxyClient) testLongCall(t *testing.T, caseID string) {
	time.AfterFunc(p.idleDuration, func() { p.function.signalChan("next", caseID) <- struct{}{} })
	readOKBody(t, p.do(t.Context(), t, "GET", "/function/open/wait?case="+caseID, nil))
}

// testStreamedUpload checks that a slow upload reaches the function while it is still being sent.
func (p proxyClient) testStreamedUpload(t *testing.T, caseID string) {
	const pieces = 100
	piece := make([]byte, p.uploadBytes/pieces)
	for i := range piece {
		piece[i] = byte(i % 251)
	}
	sum := sha256.New()
	in, out := io.Pipe()
	go func() {
		tick := time.NewTicker(p.idleDuration / pieces)
		defer tick.Stop()
		for i := range pieces {
			if i == 1 { // the function must get the first piece before the rest is sent
				select {
				case <-p.function.signalChan("came", caseID):
				case <-time.After(testkit.Deadline):
					_ = out.CloseWithError(fmt.Errorf("the function does not see an upload that has begun"))
					return
				}
			}
			_, _ = sum.Write(piece)
			if _, err := out.Write(piece); err != nil {
				return
			}
			<-tick.C
		}
		_ = out.Close()
	}()
	got := readOKBody(t, p.do(t.Context(), t, "POST", "/function/open/body?case="+caseID, in))
	if want := fmt.Sprintf("%x %d <nil>", sum.Sum(nil), len(piece)*pieces); got != want {
		t.Errorf("the function has got %s, want %s", got, want)
	}
}

// testServerSentEvents checks that events arrive one by one, and that a pause between them does not end the
// stream.
func (p proxyClient) testServerSentEvents(t *testing.T, caseID string) {
	res := p.do(t.Context(), t, "GET", "/function/open/events?case="+caseID, nil)
	if res == nil {
		return
	}
	defer res.Body.Close()
	lines := bufio.NewReader(res.Body)
	if line, err := lines.ReadString('\n'); line != "data: first\n" {
		t.Fatalf(`first event = %q, %v, want "data: first\n"`, line, err)
	}
	time.AfterFunc(p.idleDuration, func() { p.function.signalChan("next", caseID) <- struct{}{} })
	if rest, err := io.ReadAll(lines); string(rest) != "\ndata: second\n\n" {
		t.Errorf(`rest of the stream = %q, %v, want "\ndata: second\n\n"`, rest, err)
	}
}

func (p proxyClient) testWebSocket(t *testing.T, _ string) {
	conn, err := net.Dial("tcp", p.address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(p.idleDuration + testkit.Deadline))
	fmt.Fprintf(conn, "GET /function/open/socket HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n", proxyHost)
	reader := bufio.NewReader(conn)
	res, err := http.ReadResponse(reader, nil)
	if err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("the upgrade got %v, %v", res, err)
	}
	_ = res.Body.Close()
	<-time.After(p.idleDuration)
	fmt.Fprintln(conn, "hello")
	if line, err := reader.ReadString('\n'); line != "hello\n" {
		t.Errorf(`echo = %q, %v, want "hello\n"`, line, err)
	}
}

// testCallerDisconnects checks that the function's request is cancelled if the caller disconnects before the
// response.
func (p proxyClient) testCallerDisconnects(t *testing.T, caseID string) {
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.address+"/function/open/wait?case="+caseID, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = proxyHost
	done := make(chan struct{})
	go func() {
		defer close(done)
		if res, err := cluster.Client.Do(r); err == nil {
			_ = res.Body.Close()
		}
	}()
	p.waitForSignal(t, "came", caseID)
	disconnect()
	<-done
	p.waitForSignal(t, "gone", caseID)
}

// testStreamCallerDisconnects checks the same for a caller that disconnects during an event stream.
func (p proxyClient) testStreamCallerDisconnects(t *testing.T, caseID string) {
	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	res := p.do(ctx, t, "GET", "/function/open/events?case="+caseID, nil)
	if res == nil {
		return
	}
	defer res.Body.Close()
	if line, err := bufio.NewReader(res.Body).ReadString('\n'); line != "data: first\n" {
		t.Fatalf(`first event = %q, %v, want "data: first\n"`, line, err)
	}
	disconnect()
	p.waitForSignal(t, "gone", caseID)
}
