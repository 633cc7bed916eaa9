package e2e

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestChaosInput sends malformed and abusive traffic to one edge, which must be unaffected afterwards.
func TestChaosInput(t *testing.T) {
	chaos := harness.NewChaos(t)
	records := harness.NewRecords(t)
	faultyServer := &faultyFunction{}
	faultyServer.listen(t)
	// These functions parse HTTP with different parsers, for the request smuggling test.
	parserFunctions := startParserFunctions(t)
	functions := []harness.Function{
		{Name: "echo", Annotations: map[string]string{"ReplicasMin": "1"}},
		{Name: "crowded", Env: map[string]string{"START_DELAY_MS": "1000"}},
		{Name: "misbehaving", DebugURL: faultyServer.url},
		{
			Name: "impatient", DebugURL: faultyServer.url,
			Annotations: map[string]string{"Configuration": `{"DefaultSync":{"HttpTimeout":2}}`},
		},
	}
	for name, url := range parserFunctions.urls {
		functions = append(functions, harness.Function{Name: name, DebugURL: url})
	}
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Env:       []string{"EDGE_PROFILE=true"},
		Functions: records.FunctionsYAML(functions...),
	})
	c.Eventually(20*time.Second, "a function that responds", func() error {
		status, body, err := c.Get(0, "/function/echo/")
		return harness.CheckStatus(status, 200, body, err)
	})
	pid := c.PID("edge-0")
	goroutinesBefore, residentMiBBefore := edgeGoroutines(t, c), harness.ResidentMiB(t, pid)
	t.Run("parts", func(t *testing.T) {
		t.Run("E3SlowHeaders", func(t *testing.T) {
			t.Parallel() // this subtest mostly waits
			testSlowHeaders(t, c.With(t), chaos)
		})
		t.Run("E4SlowBodiesAndReaders", func(t *testing.T) {
			if !chaos.IsFullSize {
				t.Skip("a minute and more, and 1 GiB: the limits have tests of their own in edge/internal/proxy")
			}
			t.Parallel()
			testSlowBodiesAndReaders(t, c.With(t), harness.NewChaos(t))
		})
		t.Run("E2Smuggling", func(t *testing.T) {
			t.Parallel() // this subtest mostly waits
			testRequestSmuggling(t, c.With(t), harness.NewChaos(t), parserFunctions)
		})
		t.Run("Sequential", func(t *testing.T) {
			t.Parallel()
			c := c.With(t)
			t.Run("E1Malformed", func(t *testing.T) { testMalformedRequests(t, c, chaos, records) })
			t.Run("E6Floods", func(t *testing.T) { testHTTP2Floods(t, c, chaos) })
			t.Run("E9E11Misbehaving", func(t *testing.T) { testFaultyFunctions(t, c, chaos, faultyServer) })
			t.Run("E14Stampede", func(t *testing.T) { testColdStartStampede(t, c, chaos, records) })
			t.Run("E15UnknownNames", func(t *testing.T) { testUnknownNamesLeakNothing(t, c, chaos) })
		})
	})
	c.Eventually(10*time.Second, "the edge's goroutine count is back to normal", func() error {
		if goroutines := edgeGoroutines(t, c); goroutines > goroutinesBefore+20 {
			return fmt.Errorf("%.0f goroutines, %.0f before", goroutines, goroutinesBefore)
		}
		return nil
	})
	checkNoLeakedGoroutines(t, c, "edge-0")
	if currentPID := c.PID("edge-0"); currentPID != pid {
		t.Errorf("the edge has died: process %d, was %d", currentPID, pid)
	}
	t.Logf("figure memory edge after the faults %.0f MiB, before %.0f MiB", harness.ResidentMiB(t, pid), residentMiBBefore)
	if raw, err := os.ReadFile(filepath.Join(c.State, "logs", "edge-0.log")); err != nil ||
		bytes.Contains(raw, []byte("panic")) {
		t.Errorf("the edge's log is unreadable (%v) or contains a panic", err)
	}
}

// checkNoLeakedGoroutines fails if a goroutine of the edge waits for a channel or a lock that no other can reach.
// Unlike a count, this finds a single one, and shows its stack. The edge must have EDGE_PROFILE.
func checkNoLeakedGoroutines(t *testing.T, c *cluster.Cluster, edge string) {
	t.Helper()
	resp, err := cluster.Client.Get(
		fmt.Sprintf("http://127.0.0.1:%d/debug/pprof/goroutineleak?debug=1", c.Ports()[edge]["admin"]))
	harness.Must(t, err)
	defer resp.Body.Close()
	profile, err := io.ReadAll(resp.Body)
	harness.Must(t, err)
	if want := "goroutineleak profile: total 0\n"; !bytes.HasPrefix(profile, []byte(want)) {
		t.Errorf("leaked goroutines of %s = %s, want none", edge, profile)
	}
}

func edgeGoroutines(t *testing.T, c *cluster.Cluster) float64 {
	t.Helper()
	n, err := harness.SumEdgeMetric(c, "go_goroutines")
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// countEdgeSeries returns the number of metric series that the edge exposes.
func countEdgeSeries(t *testing.T, c *cluster.Cluster) (n int) {
	t.Helper()
	res, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", c.Ports()["edge-0"]["admin"]))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if !strings.HasPrefix(lines.Text(), "#") {
			n++
		}
	}
	return n
}

// malformedRequests are requests that are each invalid or unusual in one way. %s stands for an id by which
// the request can be found in the function's records.
var malformedRequests = []string{
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nContent-Length: +5\r\n\r\nhello",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nContent-Length: -1\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nContent-Length: 1e3\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nContent-Length: 99999999999999999999\r\n\r\n",
	"POST /function/echo/%s HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: gzip\r\n\r\n",
	"POST /function/echo/%s HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked, chunked\r\n\r\n0\r\n\r\n",
	"POST /function/echo/%s HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n" +
		"Transfer-Encoding: identity\r\n\r\n0\r\n\r\n",
	"POST /function/echo/%s HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nX-A:\x0b1\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost : e\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nX-A: a\x00b\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nX-A: a\rb\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nHost: f\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e/f\r\n\r\n",
	"GET /function/echo/%s%%zz HTTP/1.1\r\nHost: e\r\n\r\n",
	"G(T /function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nExpect: the unexpected\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nConnection: Upgrade\r\nUpgrade: TLS/1.0\r\n\r\n",
	"CONNECT /function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"CONNECT e:443 HTTP/1.1\r\nHost: e\r\nX-Id: %s\r\n\r\n",
	"TRACE /function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"BREW /function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"get /function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"PRI /function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /function/echo/%s HTTP/1.2\r\nHost: e\r\n\r\n",
	"GET /function/echo/%s HTTP/3.0\r\nHost: e\r\n\r\n",
	"GET /function/echo/%s\r\n\r\n",
	"GET  /function/echo/%s  HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET http://user:pass@other/function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET * HTTP/1.1\r\nHost: e\r\nX-Id: %s\r\n\r\n",
	"GET /function/echo/../echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET //function//echo//%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /function/%%65cho/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /function/echo%%2f%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /function/echo%%00/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /function/echo\\%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\r\nHost: e\r\nX-Fold: a\r\n b\r\n\r\n",
	"GET /function/echo/%s HTTP/1.1\nHost: e\n\n",
	"POST /function/echo/%s HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\nhello\r\n0\r\n\r\n",
	"POST /function/echo/%s HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\n5;" + "ext=aaaaaaaa" +
		"\r\nhello\r\n0\r\n\r\n",
	"POST /function/echo/%s HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff1\r\n",
	"POST /function/echo/%s HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n",
	"POST /function/echo/%s HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n",
	"POST /async-function/echo/%s HTTP/1.1\r\nHost: e\r\nSlimFaas-Delay: soon\r\nContent-Length: 0\r\n\r\n",
	"POST /publish-event/%s HTTP/1.1\r\nHost: e\r\nContent-Length: 3\r\n\r\na",
	"GET /async-calls/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /async-calls/%s\xff HTTP/1.1\r\nHost: e\r\n\r\n",
	"GET /dead-letters/echo\xff/%s HTTP/1.1\r\nHost: e\r\n\r\n",
	"POST /wake-function/\xff%s HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\n\r\n",
	"POST /publish-event/\xff%s HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\n\r\n",
	"POST /async-function/echo/%s\xff?q=\xfe HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\nX-Latin-1: caf\xe9\r\n" +
		"Idempotency-Key: \xff\r\n\r\n",
	"POST /async-function/echo/%s HTTP/1.1\r\nHost: e\r\nContent-Length: 0\r\nSlimFaas-Delay: \xff\r\n" +
		"Traceparent: \xff\r\nTracestate: \xff\r\n\r\n",
	"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 %s",
	"\r\n\r\n\r\nGET /function/echo/%s HTTP/1.1\r\nHost: e\r\n\r\n",
}

// testMalformedRequests sends malformedRequests and random mutations of them. A rejected request must not reach the
// function, except for the start of a broken body.
func testMalformedRequests(t *testing.T, c *cluster.Cluster, chaos harness.Chaos, records harness.Records) {
	type testRequest struct {
		id, request string
	}
	requests := make(chan testRequest)
	var rejectionsByID sync.Map // id → description of the request and its response
	var rejectedCount, closedWithoutResponseCount atomic.Int64
	var senders sync.WaitGroup
	for range 16 {
		senders.Go(func() {
			for testCase := range requests {
				rawResponse := sendRawAndReadResponse(t, c, testCase.request)
				switch {
				case len(rawResponse) == 0:
					closedWithoutResponseCount.Add(1)
				case bytes.HasPrefix(rawResponse, []byte("HTTP/1.1 500")):
					t.Errorf("%q got %q: a client error must not be reported as 500", testCase.request, rawResponse)
				case bytes.HasPrefix(rawResponse, []byte("HTTP/1.")) &&
					(rawResponse[9] == '4' || bytes.Contains(rawResponse, []byte("urn:slimfaas:"))) &&
					// A 502 or an unreadable body means that the request had already been forwarded.
					!bytes.HasPrefix(rawResponse[9:], []byte("502")) &&
					!bytes.Contains(rawResponse, []byte("Invalid request body")):
					rejectionsByID.Store(testCase.id, fmt.Sprintf("%q was answered %q", testCase.request, rawResponse))
					rejectedCount.Add(1)
				}
			}
		})
	}
	totalCount := chaos.ChooseSize(400, 10_000)
	for i := range totalCount {
		id := fmt.Sprintf("id%016x", chaos.Uint64()) // long enough that no mutation yields another id
		request := fmt.Sprintf(malformedRequests[i%len(malformedRequests)], id)
		if i >= len(malformedRequests) {
			request = mutateRequest(chaos, request)
		}
		requests <- testRequest{id, request}
	}
	close(requests)
	senders.Wait()
	t.Logf("%d requests, %d rejected, %d closed without a response",
		totalCount, rejectedCount.Load(), closedWithoutResponseCount.Load())
	if rejectedCount.Load() < int64(totalCount/4) {
		t.Error("too few requests were rejected; the test input is not malformed enough")
	}
	for _, r := range records.Requests(t, "echo") {
		if offset := strings.Index(r.URI, "id"); offset >= 0 && len(r.URI) >= offset+18 {
			if description, ok := rejectionsByID.Load(r.URI[offset : offset+18]); ok {
				t.Errorf("the function was called with %s %s, though %s", r.Method, r.URI, description)
			}
		}
	}
}

// mutateRequest returns request with a few random byte-level changes.
func mutateRequest(chaos harness.Chaos, request string) string {
	b := []byte(request)
	fragments := []string{
		"\x00", "\r", "\n", "\r\n", " ", ":", "%", "/", "\\", "..", "\xff", "\t", ";", "\r\n\r\n",
		"Transfer-Encoding: chunked\r\n", "Content-Length: 3\r\n", "HTTP/1.1",
	}
	for range 1 + chaos.IntN(4) {
		offset := chaos.IntN(len(b))
		switch chaos.IntN(4) {
		case 0:
			b[offset] ^= 1 << chaos.IntN(8)
		case 1:
			b = append(b[:offset:offset], b[min(len(b), offset+1+chaos.IntN(8)):]...)
		case 2:
			b = append(b[:offset:offset], append([]byte(fragments[chaos.IntN(len(fragments))]), b[offset:]...)...)
		default:
			end := min(len(b), offset+1+chaos.IntN(20))
			b = append(b[:end:end], append(bytes.Clone(b[offset:end]), b[end:]...)...)
		}
		if len(b) == 0 {
			return "x"
		}
	}
	return string(b)
}

// sendRawAndReadResponse sends request on a new connection and returns up to 4 KiB of what arrives before the
// connection is closed.
func sendRawAndReadResponse(t *testing.T, c *cluster.Cluster, request string) []byte {
	conn, err := net.DialTimeout("tcp", strings.TrimPrefix(c.URL(0), "http://"), testkit.Deadline)
	if err != nil {
		t.Errorf("the edge does not accept a connection: %v", err)
		return nil
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
	_, _ = io.WriteString(conn, request)
	_ = conn.(*net.TCPConn).CloseWrite()
	rawResponse, err := io.ReadAll(io.LimitReader(conn, 4<<10))
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		t.Errorf("%q got neither a response nor a close", request)
	}
	return rawResponse
}

// http2Frame encodes an HTTP/2 frame.
func http2Frame(frameType, flags byte, stream uint32, payload []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(payload))<<8|uint32(frameType))
	b = append(b, flags)
	return append(binary.BigEndian.AppendUint32(b, stream), payload...)
}

// testHTTP2Floods sends floods of frames that are cheap to send and expensive to process. The edge must close
// or tolerate each connection without affecting other callers.
func testHTTP2Floods(t *testing.T, c *cluster.Cluster, chaos harness.Chaos) {
	const (
		// HTTP/2 frame types, then frame flags.
		headers, reset, settings, ping, continuation = 1, 3, 4, 6, 9
		endStream, endHeaders                        = 1, 4
	)
	// The HPACK encoding of GET http://e/.
	request := []byte{0x82, 0x86, 0x84, 0x41, 1, 'e'}
	floodSize := chaos.ChooseSize(4000, 50_000)
	for name, nextFrames := range map[string]func(i int) []byte{
		"rapid reset": func(i int) []byte {
			stream := uint32(2*i + 1)
			return append(http2Frame(headers, endHeaders|endStream, stream, request),
				http2Frame(reset, 0, stream, []byte{0, 0, 0, 8})...)
		},
		"continuation": func(i int) []byte {
			// A literal field that is not indexed, of 4 KiB.
			field := append([]byte{0, 1, 'x', 0x7f, 0x81, 0x1f}, bytes.Repeat([]byte{'a'}, 4096)...)
			if i == 0 {
				return http2Frame(headers, endStream, 1, append(bytes.Clone(request), field...))
			}
			return http2Frame(continuation, 0, 1, field)
		},
		"settings": func(int) []byte { return http2Frame(settings, 0, 0, nil) },
		"ping":     func(int) []byte { return http2Frame(ping, 0, 0, make([]byte, 8)) },
		"garbage": func(int) []byte {
			payload := make([]byte, chaos.IntN(64))
			for i := range payload {
				payload[i] = byte(chaos.Uint32())
			}
			return http2Frame(byte(chaos.IntN(12)), byte(chaos.Uint32()), chaos.Uint32()>>uint(chaos.IntN(31)), payload)
		},
	} {
		conn, err := net.DialTimeout("tcp", strings.TrimPrefix(c.URL(0), "http://"), testkit.Deadline)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
		_, _ = conn.Write(append([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), http2Frame(settings, 0, 0, nil)...))
		var reader sync.WaitGroup
		reader.Go(func() { _, _ = io.Copy(io.Discard, conn) })
		framesSent := 0
		for ; framesSent < floodSize; framesSent++ {
			if _, err := conn.Write(nextFrames(framesSent)); err != nil {
				break
			}
		}
		status, body, err := c.Get(0, "/function/echo/")
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Errorf("after %s: %v", name, err)
		}
		_ = conn.Close()
		reader.Wait()
		t.Logf("%s: %d of %d frames were taken", name, framesSent, floodSize)
		if name == "continuation" && framesSent == floodSize {
			t.Error("the edge accepted an endless header block")
		}
	}
}

// testColdStartStampede sends many simultaneous calls to a sleeping function. They must start only one replica, and
// calls beyond the limit of pending requests must get 503 with Retry-After. A full run sends 10,000.
func testColdStartStampede(t *testing.T, c *cluster.Cluster, chaos harness.Chaos, records harness.Records) {
	totalCount := chaos.ChooseSize(1500, 10_000)
	client := &http.Client{Timeout: testkit.Deadline, Transport: &http.Transport{MaxConnsPerHost: totalCount}}
	defer client.CloseIdleConnections()
	var succeeded, rejected, otherFailures atomic.Int64
	var failure atomic.Value // the last failure, as a string
	var calls sync.WaitGroup
	for range totalCount {
		calls.Go(func() {
			res, err := client.Get(c.URL(0) + "/function/crowded/")
			if err != nil {
				otherFailures.Add(1)
				failure.Store(err.Error())
				return
			}
			defer res.Body.Close()
			body, _ := io.ReadAll(res.Body)
			switch {
			case res.StatusCode == 200:
				succeeded.Add(1)
			case res.StatusCode == 503 && res.Header.Get("Retry-After") != "":
				rejected.Add(1)
			default:
				otherFailures.Add(1)
				failure.Store(fmt.Sprintf("%d %v %s", res.StatusCode, res.Header, body))
			}
		})
	}
	calls.Wait()
	t.Logf("%d calls: %d succeeded, %d got Retry-After", totalCount, succeeded.Load(), rejected.Load())
	if otherFailures.Load() > 0 || succeeded.Load() < 1000 {
		t.Errorf("%d succeeded, %d rejected, %d failed; the last failure: %v",
			succeeded.Load(), rejected.Load(), otherFailures.Load(), failure.Load())
	}
	processStarts := 0
	for _, r := range records.All(t, "crowded") {
		if r.Phase == "listen" {
			processStarts++
		}
	}
	if processStarts != 1 {
		t.Errorf("%d replicas were started, want one", processStarts)
	}
}

// testUnknownNamesLeakNothing checks that requests for many unknown names add no metric series and no memory.
func testUnknownNamesLeakNothing(t *testing.T, c *cluster.Cluster, chaos harness.Chaos) {
	pid := c.PID("edge-0")
	expectNotFound := func(i int) error {
		path := []string{
			"/function/nobody%d/", "/async-function/nobody%d/", "/wake-function/nobody%d", "/status-function/nobody%d",
			"/nothing%d",
		}[i%5]
		status, body, err := c.Do(0, []string{"GET", "POST", "POST", "GET", "GET"}[i%5], fmt.Sprintf(path, i), nil, nil)
		if err := harness.CheckStatus(status, 404, body, err); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		return nil
	}
	for i := range 5 { // the first rejection on each route creates its series
		if err := expectNotFound(i); err != nil {
			t.Fatal(err)
		}
	}
	residentMiBBefore := harness.ResidentMiB(t, pid)
	seriesBefore := countEdgeSeries(t, c)
	var wg sync.WaitGroup
	totalCount := chaos.ChooseSize(2000, 100_000)
	for w := range 8 {
		wg.Go(func() {
			for i := w; i < totalCount; i += 8 {
				if err := expectNotFound(i); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if seriesAfter := countEdgeSeries(t, c); seriesAfter > seriesBefore+10 {
		t.Errorf("%d metric series after %d unknown names, %d before", seriesAfter, totalCount, seriesBefore)
	}
	if residentMiB := harness.ResidentMiB(t, pid); chaos.IsFullSize && residentMiB > residentMiBBefore+20 {
		t.Errorf("%.0f MiB after %d unknown names, %.0f before", residentMiB, totalCount, residentMiBBefore)
	}
}
