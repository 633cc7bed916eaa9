package eventloop_test

import (
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// uploadVersions are the ends of a request line, with the fields that decide whether the connection is kept.
var uploadVersions = []string{
	"HTTP/1.1", "HTTP/1.1\r\nConnection: close", "HTTP/1.0", "HTTP/1.0\r\nConnection: keep-alive",
	"HTTP/1.1\r\nExpect: 100-continue",
}

// FuzzUploadsMatchNetHTTP is FuzzLargeRequestsMatchNetHTTP for the requests whose body the loop streams. It also
// varies the function's response. Bytes behind the body make net/http take over in the middle of it.
func FuzzUploadsMatchNetHTTP(f *testing.F) {
	const firstRead, laterRead, maxBytes = httpserver.FastPathBufferSize, 64 << 10, 200 << 10
	paths := append([]string{"/x", "/private"}, slices.Sorted(maps.Keys(cannedResponses))...)
	for _, size := range []int{httpserver.MaxFastPathRequestBytes + 1, firstRead + laterRead, firstRead + laterRead + 1} {
		add := func(firstCut, secondCut int, following string, flags, version int) {
			for _, variant := range []int{0, withWarmUp} {
				addSeed(f, uint16(100), uint32(size-100), uint32(firstCut), uint32(secondCut), []byte(following),
					byte(flags|variant), byte(version), byte(0))
			}
		}
		add(0, 0, "", withSegments, 0)
		add(100, size-1, "", withLongPause, 0)
		add(firstRead, size/2, "", withTruncation|withHalfClose, 0)
		add(firstRead, size/2, rawGET("/next"), 0, 0)
		for version := range uploadVersions {
			add(0, 0, "", 0, version)
			add(size/2, size/2, "\r\n", 0, version)
		}
	}
	for path := range paths {
		for _, following := range []string{"", "\r\n"} {
			addSeed(f, uint16(5000), uint32(30_000), uint32(0), uint32(20_000), []byte(following), byte(0), byte(0),
				byte(path))
		}
	}
	edgePairs := newEdgePairPool(f, func(useFastPath bool, address string) *testEdge {
		return startDefaultEdge(f, useFastPath, address)
	})
	f.Fuzz(func(
		t *testing.T, headerBytes uint16, bodyBytes, firstCut, secondCut uint32, following []byte, flags, version, path byte,
	) {
		request := postOfSize(int(headerBytes)%(20<<10), int(bodyBytes%maxBytes))
		request = strings.Replace(request, "/x HTTP/1.1",
			paths[int(path)%len(paths)]+" "+uploadVersions[int(version)%len(uploadVersions)], 1)
		edgePairs.compare(t, planWithCuts(append([]byte(request), following...), int(firstCut), int(secondCut), flags))
	})
}

// checksum identifies a body in a response.
func checksum(body string) string {
	return fmt.Sprint(len(body), " ", crc32.ChecksumIEEE([]byte(body)))
}

// startChecksumReplica starts a replica that responds with the checksum of each body, or with nothing if the body
// breaks off. It first calls beforeReading, which may read the start of the body and return it.
func startChecksumReplica(t *testing.T, beforeReading func(r *http.Request) []byte) string {
	replica := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		start := beforeReading(r)
		if rest, err := io.ReadAll(r.Body); err == nil {
			fmt.Fprint(w, checksum(string(start)+string(rest)))
		}
	}))
	t.Cleanup(replica.Close)
	return replica.Listener.Addr().String()
}

func readNothing(*http.Request) []byte { return nil }

// expectChecksum reads a response of a checksum replica.
func (client *clientConn) expectChecksum(what, body string) {
	client.t.Helper()
	if got := client.read(); got.body != checksum(body) {
		client.t.Fatalf("response to %s = %d %q, want 200 %q", what, got.status, got.body, checksum(body))
	}
}

func TestLoopServesUploads(t *testing.T) {
	t.Parallel()
	e, _ := startEdgeWithLoopConn(t, edgetest.Config{}, startChecksumReplica(t, readNothing))
	for name, c := range map[string]struct{ cookieBytes, bodyBytes, pieceBytes int }{
		"a body at once":          {1, httpserver.MaxFastPathRequestBytes, 1 << 20},
		"a body in segments":      {1, 40 << 10, segmentBytes},
		"a body of several reads": {1, 900 << 10, 1 << 20},
		"a large header":          {10 << 10, 10 << 10, 6 << 10},
	} {
		body := numberedText("b", c.bodyBytes)
		// On a busy machine a request may arrive too slowly for the loop.
		testkit.Eventually(t, testkit.Deadline, "the loop serves "+name+" twice in a row", func() bool {
			client, loopCallsBefore := e.dial(t, externalCaller), e.Loops.CompletedCalls()
			defer client.Close()
			for range 2 {
				client.sendInPieces(rawPOST("/x", numberedText("c", c.cookieBytes), body), c.pieceBytes)
				client.expectChecksum(name, body)
			}
			return e.Loops.CompletedCalls() == loopCallsBefore+2
		})
	}
}

// The connection leaves the loop because the caller pauses, and must return although it only ever uploads.
func TestPausedUploadIsStreamedAndItsConnectionReturns(t *testing.T) {
	t.Parallel()
	const startBytes = 30_000
	gotStart := make(chan struct{})
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startChecksumReplica(t, func(r *http.Request) []byte {
		if r.URL.Path != "/paused" {
			return nil
		}
		start := make([]byte, startBytes)
		n, _ := io.ReadFull(r.Body, start)
		close(gotStart)
		return start[:n]
	}))
	body := numberedText("b", 100_000)
	request := rawPOST("/paused", "c", body)
	cut := len(request) - len(body) + startBytes
	client.send(request[:cut])
	select {
	case <-gotStart:
	case <-time.After(testkit.Deadline):
		t.Fatal("the function did not get the start of the body before its end was sent")
	}
	<-time.After(proxy.EventLoopResponseTimeout + 100*time.Millisecond)
	client.send(request[cut:])
	client.expectChecksum("the paused upload", body)

	loopCallsBefore := e.Loops.CompletedCalls()
	testkit.Eventually(t, testkit.Deadline, "the loop serves an upload again", func() bool {
		client.send(rawPOST("/x", "c", body))
		client.expectChecksum("a later upload", body)
		return e.Loops.CompletedCalls() > loopCallsBefore
	})
}

func TestUploadWaitsForFunctionThatReadsLate(t *testing.T) {
	t.Parallel()
	body := numberedText("b", 16<<20) // more than the sockets hold
	for _, delay := range []time.Duration{50 * time.Millisecond, proxy.EventLoopResponseTimeout + 100*time.Millisecond} {
		e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startChecksumReplica(t, func(r *http.Request) []byte {
			if r.URL.Path == "/late" {
				<-time.After(delay)
			}
			return nil
		}))
		e.setFunction("app", function.Specification{MaxBodySize: int64(len(body))})
		client.send(rawPOST("/late", "c", body))
		client.expectChecksum(fmt.Sprint("an upload that is read after ", delay), body)
	}
}

// A short remainder is discarded, and a long one closes the connection.
func TestEarlyResponseToUploadIsAsWithoutFastPath(t *testing.T) {
	t.Parallel()
	replica := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/early" {
			_ = http.NewResponseController(w).EnableFullDuplex()
			w.Header().Set("Content-Length", "0")
			w.WriteHeader(http.StatusUnauthorized)
			_ = http.NewResponseController(w).Flush()
			_, _ = io.Copy(io.Discard, r.Body)
		}
	}))
	t.Cleanup(replica.Close)
	for _, useFastPath := range []bool{false, true} {
		e := startDefaultEdge(t, useFastPath, replica.Listener.Addr().String())
		for bodyBytes, wantClose := range map[int]bool{100_000: false, 900_000: true} {
			client := e.dial(t, externalCaller)
			request := rawPOST("/early", "c", strings.Repeat(rawGET("/early"), bodyBytes)[:bodyBytes])
			got := client.roundTrip(request[:30_000])
			if got.status != http.StatusUnauthorized || got.closesConn != wantClose {
				t.Fatalf("fast path %t, %d bytes: early response = %d, closes %t; want 401, closes %t",
					useFastPath, bodyBytes, got.status, got.closesConn, wantClose)
			}
			if wantClose {
				continue
			}
			if got := client.roundTrip(request[30_000:] + rawGET("/next")); got.status != http.StatusOK {
				t.Errorf("fast path %t: status of the next request = %d, want 200", useFastPath, got.status)
			}
		}
		e.waitUntilIdle(t)
	}
}

func TestFunctionSeesThatUploadBreaksOff(t *testing.T) {
	t.Parallel()
	for _, resets := range []bool{false, true} {
		began, readErrors := make(chan struct{}), make(chan error, 1)
		e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startChecksumReplica(t, func(r *http.Request) []byte {
			if r.Method == http.MethodPost {
				close(began)
				_, err := io.Copy(io.Discard, r.Body)
				readErrors <- err
			}
			return nil
		}))
		client.send(postOfSize(0, 100_000)[:30_000])
		<-began
		if resets {
			_ = client.Conn.(*net.TCPConn).SetLinger(0)
		}
		_ = client.Close()
		if err := <-readErrors; err == nil {
			t.Errorf("reset %t: the function read the body without an error, want one", resets)
		}
		e.waitUntilIdle(t)
	}
}

func TestStalledUploadGetsTimeout(t *testing.T) {
	t.Parallel()
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startChecksumReplica(t, readNothing))
	e.setFunction("app", function.Specification{CallerIdleTimeout: 100 * time.Millisecond})
	if got := client.roundTrip(postOfSize(0, 100_000)[:30_000]); got.status != http.StatusRequestTimeout {
		t.Errorf("status of a stalled upload = %d, want 408", got.status)
	}
	e.waitUntilIdle(t)
}

// withExpiredBodyDeadline makes every read fail to which the server's own limit on bodies applies.
var withExpiredBodyDeadline = edgetest.Config{ConfigureServer: func(o *httpserver.Options) {
	o.BodyDeadline = func(time.Time, time.Time, int64) time.Time { return time.Unix(1, 0) }
}}

func TestStalledUploadThatEdgeRefusesIsDisconnected(t *testing.T) {
	t.Parallel()
	_, client := startEdgeWithLoopConn(t, withExpiredBodyDeadline, startChecksumReplica(t, readNothing))
	got := client.roundTrip(rawPOST("/private", "c", strings.Repeat("x", 100_000))[:30_000])
	if got.status != http.StatusNotFound || !got.closesConn {
		t.Errorf("response = %d, closes %t; want 404, closes true", got.status, got.closesConn)
	}
}

func TestFunctionWithoutCallerIdleTimeoutEscapesServersLimit(t *testing.T) {
	t.Parallel()
	e := startEdge(t, withExpiredBodyDeadline, startChecksumReplica(t, readNothing))
	e.setFunction("app", function.Specification{CallerIdleTimeout: function.NoTimeout})
	client, body := e.dial(t, externalCaller), numberedText("b", 100_000)
	client.send(rawPOST("/x", "c", body))
	client.expectChecksum("the upload", body)
}

// A PUT without a body is sent again. Once its body has been forwarded, an upload must not pass for one.
func TestUploadIsNotSentTwice(t *testing.T) {
	t.Parallel()
	var putCount atomic.Int32
	_, client := startEdgeWithLoopConn(t, edgetest.Config{}, startScriptedReplica(t, func(c net.Conn, _ *http.Request) {
		putCount.Add(1)
		_ = c.Close()
	}))
	got := client.roundTrip("PUT" + strings.TrimPrefix(rawPOST("/gone", "c", numberedText("b", 30_000)), "POST"))
	if got.status != http.StatusBadGateway {
		t.Errorf("status of an upload whose replica closes the connection = %d, want 502", got.status)
	}
	if got := putCount.Load(); got != 1 {
		t.Errorf("the function got the upload %d times, want once", got)
	}
}

func TestShutdownCompletesUpload(t *testing.T) {
	t.Parallel()
	began := make(chan struct{})
	e, client := startEdgeWithLoopConn(t, edgetest.Config{}, startChecksumReplica(t, func(r *http.Request) []byte {
		if r.Method == http.MethodPost {
			close(began)
		}
		return nil
	}))
	body := numberedText("b", 100_000)
	request := rawPOST("/x", "c", body)
	client.send(request[:30_000])
	<-began
	go e.Stop()
	testkit.Eventually(t, testkit.Deadline, "the edge stops accepting", func() bool {
		c, err := net.Dial("tcp", e.Addr)
		if err == nil {
			_ = c.Close()
		}
		return err != nil
	})
	client.send(request[30_000:])
	client.expectChecksum("an upload during a shutdown", body)
}
