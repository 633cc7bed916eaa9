package eventloop_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// segmentBytes is the payload of a TCP segment on Ethernet.
const segmentBytes = 1448

// numberedText returns size bytes in which a part that is lost, repeated or from another text shows.
func numberedText(label string, size int) string {
	var text []byte
	for len(text) < size {
		text = fmt.Appendf(text, "%s%d.", label, len(text))
	}
	return string(text[:size])
}

// rawPOST returns a request with a cookie and a body.
func rawPOST(path, cookie, body string) string {
	return fmt.Sprintf("POST /function/app%s HTTP/1.1\r\nHost: e\r\nCookie: %s\r\nContent-Length: %05d\r\n\r\n%s",
		path, cookie, len(body), body)
}

// postOfSize returns a request whose header and body have the given sizes, or the smallest possible header.
func postOfSize(headerBytes, bodyBytes int) string {
	cookieBytes := max(0, headerBytes-len(rawPOST("/x", "", "")))
	return rawPOST("/x", numberedText("c", cookieBytes), numberedText("b", bodyBytes))
}

// The flags of FuzzLargeRequestsMatchNetHTTP and FuzzUploadsMatchNetHTTP.
const (
	withWarmUp = 1 << iota
	withLongPause
	withHalfClose
	withSegments   // also cut after each segmentBytes
	withTruncation // send nothing after the second cut
	withTLS
)

// FuzzLargeRequestsMatchNetHTTP is FuzzFastPathMatchesNetHTTP for the sizes around the fast path's buffers, which
// mutated bytes would rarely reach. It varies the sizes, where the request is cut, and what follows it.
func FuzzLargeRequestsMatchNetHTTP(f *testing.F) {
	const small, large = httpserver.FastPathBufferSize, httpserver.MaxFastPathRequestBytes
	for _, size := range []int{small, small + 1, 9000, large, large + 1} {
		for _, headerBytes := range []int{100, small - 1, size - 1, size} {
			add := func(firstCut, secondCut int, following string, flags int) {
				for _, variant := range []int{0, withWarmUp, withTLS | withWarmUp} {
					addSeed(f, uint16(headerBytes), uint16(size-headerBytes), uint16(firstCut), uint16(secondCut),
						[]byte(following), byte(flags|variant))
				}
			}
			add(0, 0, "", withSegments)
			add(headerBytes, headerBytes, "", 0)
			add(headerBytes-1, size-1, "\r\n", 0)
			add(small, size+3, rawGET("/next"), 0)
			add(small+1, size-1, "", withLongPause)
			add(10, size-1, "", withTruncation|withHalfClose)
		}
	}
	pools := map[bool]edgePairPool{}
	for usesTLS, start := range map[bool]func(testing.TB, edgetest.Config, ...string) *testEdge{
		false: startEdge, true: startTLSEdge,
	} {
		pools[usesTLS] = newEdgePairPool(f, func(useFastPath bool, address string) *testEdge {
			return start(f, edgetest.Config{FastPath: useFastPath}, address)
		})
	}
	f.Fuzz(func(t *testing.T, headerBytes, bodyBytes, firstCut, secondCut uint16, following []byte, flags byte) {
		const maxBytes = large + small
		raw := append([]byte(postOfSize(int(headerBytes%maxBytes), int(bodyBytes%maxBytes))), following...)
		pools[flags&withTLS != 0].compare(t, planWithCuts(raw, int(firstCut), int(secondCut), flags))
	})
}

// planWithCuts returns the plan for the inputs of a fuzz test. The cuts may exceed the size of raw.
func planWithCuts(raw []byte, firstCut, secondCut int, flags byte) sendPlan {
	cuts := []int{firstCut % (len(raw) + 1), secondCut % (len(raw) + 1)}
	if flags&withTruncation != 0 {
		raw = raw[:slices.Max(cuts)]
	}
	if flags&(withSegments|withLongPause) == withSegments {
		for cut := segmentBytes; cut < len(raw); cut += segmentBytes {
			cuts = append(cuts, cut)
		}
	}
	slices.Sort(cuts)
	return sendPlan{
		raw:       raw,
		cuts:      cuts,
		halfClose: flags&withHalfClose != 0,
		longPause: flags&withLongPause != 0,
		warmUp:    flags&withWarmUp != 0,
	}
}

// sendInPieces writes a request with a short pause after each piece.
func (client *clientConn) sendInPieces(request string, pieceBytes int) {
	for piece := range slices.Chunk([]byte(request), pieceBytes) {
		client.send(string(piece))
		<-time.After(100 * time.Microsecond)
	}
}

func TestLoopServesLargeRequests(t *testing.T) {
	t.Parallel()
	const large = httpserver.MaxFastPathRequestBytes
	e, _ := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, nil))
	for name, c := range map[string]struct{ headerBytes, bodyBytes, pieceBytes int }{
		"a body at once":           {100, large - 100, large},
		"a header at once":         {large, 0, large},
		"a body in segments":       {100, 8 << 10, segmentBytes},
		"a header in segments":     {5 << 10, 0, segmentBytes},
		"a body after its header":  {6 << 10, 6 << 10, 6 << 10},
		"a small header in halves": {200, 0, 100},
	} {
		// On a busy machine a request may arrive too slowly for the loop.
		testkit.Eventually(t, testkit.Deadline, "the loop serves "+name+" twice in a row", func() bool {
			client, loopCallsBefore := e.dial(t, externalCaller), e.Loops.CompletedCalls()
			defer client.Close()
			for range 2 {
				client.sendInPieces(postOfSize(c.headerBytes, c.bodyBytes), c.pieceBytes)
				if got := client.read(); got.body != "ok" {
					t.Fatalf("%s: response = %+v, want the body %q", name, got, "ok")
				}
			}
			return e.Loops.CompletedCalls() == loopCallsBefore+2
		})
	}
}

// Each call ends in another way, so that buffers are released at every point while other callers take them.
func TestLargeRequestsOfConcurrentCallersStayApart(t *testing.T) {
	t.Parallel()
	replica := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch r.URL.Path {
		case "/late":
			<-time.After(proxy.EventLoopResponseTimeout + 50*time.Millisecond)
		case "/hints":
			w.WriteHeader(http.StatusEarlyHints)
		case "/close":
			w.Header().Set("Connection", "close")
		}
		fmt.Fprintf(w, "%s %s", r.Header.Get("Cookie"), body)
	}))
	t.Cleanup(replica.Close)
	refusingReplica := testkit.FreeAddresses(t, 1)[0]
	e := startDefaultEdge(t, true, replica.Listener.Addr().String(), refusingReplica)
	var callers sync.WaitGroup
	for caller := range 12 {
		client := e.dial(t, externalCaller)
		callers.Go(func() {
			for i := range 40 {
				path := []string{"/x", "/x", "/close", "/x", "/x", "/hints", "/x"}[(caller+i)%7]
				if i == caller {
					path = "/late"
				}
				label := fmt.Sprint(caller, "-", i, "-")
				cookie, body := numberedText(label, 1+i%3*2500), numberedText(label, (caller*40+i)*997%(13_000<<(i%4)))
				client.sendInPieces(rawPOST(path, cookie, body), []int{1 << 20, 5000}[i%2])
				got := client.read()
				if got.status == http.StatusEarlyHints {
					got = client.read()
				}
				if got.body != cookie+" "+body {
					t.Errorf("call %s to %s got %d with %d bytes: %.100q", label, path, got.status, len(got.body), got.body)
					return
				}
			}
		})
	}
	callers.Wait()
	e.waitUntilIdle(t)
}

func TestLimitsApplyToLargeRequests(t *testing.T) {
	t.Parallel()
	backend := startRecordingReplica(t)
	e, _ := startEdgeWithLoopConn(t, edgetest.Config{ConfigureServer: func(o *httpserver.Options) {
		o.MaxHeaderBytes = 4 << 10
	}}, backend.address)
	e.setFunction("app", function.Specification{MaxBodySize: 8 << 10})
	backend.takeRequests()
	for status, request := range map[int]string{
		// Only the server counts blanks.
		http.StatusRequestHeaderFieldsTooLarge: rawPOST("/x", strings.Repeat(" ", 13<<10), ""),
		http.StatusRequestEntityTooLarge:       postOfSize(0, 8<<10+1),
	} {
		if got := e.dial(t, externalCaller).roundTrip(request); got.status != status {
			t.Errorf("got %+v, want the status %d", got, status)
		}
	}
	if requests := backend.takeRequests(); len(requests) > 0 {
		t.Errorf("the function has seen %.100q", requests)
	}
}

// The fast path reads further ahead for a large header than net/http does.
func TestBytesAfterLargeUpgradeReachFunction(t *testing.T) {
	t.Parallel()
	const upgrade = "Connection: Upgrade\r\nUpgrade: echo\r\n\r\n"
	_, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\n"+upgrade)
		_, _ = io.Copy(c, c)
	}))
	early := numberedText("e", 20_000)
	request := "GET /function/app/echo HTTP/1.1\r\nHost: e\r\nCookie: " + numberedText("c", 5000) + "\r\n" + upgrade
	if got := client.roundTrip(request + early); got.status != http.StatusSwitchingProtocols {
		t.Fatalf("response to the upgrade = %+v, want status 101", got)
	}
	echoed := make([]byte, len(early))
	if _, err := io.ReadFull(client.reader, echoed); err != nil || string(echoed) != early {
		t.Errorf("the echo differs: %v", err)
	}
}

// liveHeapBytes is liveBytes without the stacks, whose initial size the runtime keeps adapting.
func liveHeapBytes() int { return int(liveMemory().HeapAlloc) }

// Each case compares a request that needs a large buffer with one that does not. The measured memory includes that of
// the callers and of the replica, which run in this process.
func TestWaitingConnectionsKeepNoLargeBuffer(t *testing.T) { // not parallel: measures the memory of the process
	testkit.SkipIfShort(t) // it opens many connections, and delays the package's parallel tests
	const connCount, maxExtraBytes = 100, 6 << 10
	replica := startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n")
		_, _ = c.Read(make([]byte, 1))
	})
	body := numberedText("b", 14<<10)
	// The field TE leaves a request to net/http from the start.
	uploadToNetHTTP := strings.Replace(postOfSize(0, 64<<10), "Host:", "TE: trailers\r\nHost:", 1)[:200]
	for name, c := range map[string]struct {
		reference, request string
		hasNoLoop          bool
		openCalls          int
	}{
		"idle":                           {postOfSize(0, 0), postOfSize(7<<10, 7<<10), false, 0},
		"idle on a goroutine":            {postOfSize(0, 0), postOfSize(7<<10, 7<<10), true, 0},
		"slow upload":                    {uploadToNetHTTP, postOfSize(0, 14<<10)[:200], false, connCount},
		"slow upload, begun in the loop": {uploadToNetHTTP, postOfSize(0, 64<<10)[:20<<10], false, connCount},
		"slow response":                  {rawPOST("/stream", "", "b"), rawPOST("/stream", "", body), false, connCount},
	} {
		var bytesPerConn [2]int
		isUpload := strings.HasPrefix(name, "slow upload")
		for i, request := range []string{c.reference, c.request} {
			goroutinesBefore := runtime.NumGoroutine()
			t.Run(name, func(t *testing.T) {
				e := startEdge(t, edgetest.Config{
					FastPath: true,
					ConfigureServer: func(o *httpserver.Options) {
						if c.hasNoLoop {
							o.Parking = nil
						}
					},
				}, replica)
				if e.Loops == nil {
					t.Skip("only Linux has the event loop")
				}
				bytesBefore := liveHeapBytes()
				for range connCount {
					client := e.dial(t, externalCaller)
					client.send(request)
					if !isUpload {
						_, _ = client.reader.Peek(1)
					}
				}
				testkit.Eventually(t, testkit.Deadline, "the calls have settled", func() bool {
					// Outside the loop, an upload has goroutines for the request, for its body and in the replica.
					hasLeftLoop := runtime.NumGoroutine() >= goroutinesBefore+3*connCount
					return int(e.LoadTracker.ActiveCount()) == c.openCalls && (hasLeftLoop || !isUpload)
				})
				testkit.Eventually(t, testkit.Deadline, "the memory has settled", func() bool {
					previous := bytesPerConn[i]
					bytesPerConn[i] = (liveHeapBytes() - bytesBefore) / connCount
					return previous>>8 == bytesPerConn[i]>>8
				})
			})
			testkit.Eventually(t, testkit.Deadline, "the replica's connections have ended", func() bool {
				return runtime.NumGoroutine() < goroutinesBefore+5
			})
		}
		t.Logf("%s: %d bytes for each connection, and %d without a large request", name, bytesPerConn[1], bytesPerConn[0])
		if extra := bytesPerConn[1] - bytesPerConn[0]; extra > maxExtraBytes {
			t.Errorf("%s: a large request costs %d bytes more", name, extra)
		}
	}
}
