package eventloop_test

import (
	"bufio"
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// finalRequest is sent after everything else. Its response shows that all earlier responses have arrived.
const finalRequest = "GET /health HTTP/1.1\r\nHost: e\r\nConnection: close\r\n\r\n"

// sendPlan describes the bytes that a caller sends, and their timing.
type sendPlan struct {
	raw       []byte
	cuts      []int // ascending offsets, from which the bytes are sent after a response, or after pause
	halfClose bool  // close the write side after the last response, instead of sending finalRequest
	longPause bool
	warmUp    bool // first move the connection to the event loop with one call, then send raw four times
}

// pause returns the delay between two writes, which is either shorter or longer than the fast path waits for
// the rest of a request.
func (s sendPlan) pause() time.Duration {
	if s.longPause {
		return 70 * time.Millisecond
	}
	return 3 * time.Millisecond / time.Duration(len(s.cuts))
}

// splitIntoWrites returns the caller's writes.
func (s sendPlan) splitIntoWrites() (writes [][]byte) {
	trailing := []byte(finalRequest)
	if s.halfClose {
		trailing = nil
	}
	start := 0
	for _, cut := range s.cuts {
		writes = append(writes, s.raw[start:cut])
		start = cut
	}
	if s.warmUp {
		writes = slices.Concat([][]byte{[]byte(rawGET("/first"))}, writes,
			[][]byte{s.raw[start:], s.raw, s.raw, s.raw, trailing})
	} else {
		writes = append(writes, slices.Concat(s.raw[start:], trailing))
	}
	return slices.DeleteFunc(writes, func(piece []byte) bool { return len(piece) == 0 })
}

// write sends each piece once some response bytes have arrived, or after pause.
func (s sendPlan) write(c net.Conn, responded <-chan struct{}) {
	for i, piece := range s.splitIntoWrites() {
		if i > 0 {
			select {
			case <-responded:
			case <-time.After(s.pause()):
			}
		}
		if _, err := c.Write(piece); err != nil {
			return // the edge closed the connection, which the reader will see
		}
	}
}

// sendRaw executes a plan and returns the normalized responses. It reads until the connection is closed or
// idle for idleTimeout.
func (e *testEdge) sendRaw(t testing.TB, plan sendPlan, idleTimeout time.Duration) []string {
	t.Helper()
	c, closeConn := e.dialWith(t, &net.Dialer{})
	defer closeConn()
	responded, allWritten := notify.NewSignal(), make(chan struct{})
	go func() {
		defer close(allWritten)
		plan.write(c, responded)
	}()
	var received []byte
	mustHalfClose := plan.halfClose
	for buffer := make([]byte, 16<<10); ; {
		_ = c.SetReadDeadline(time.Now().Add(plan.pause() + idleTimeout))
		n, err := c.Read(buffer)
		received = append(received, buffer[:n]...)
		if n > 0 {
			responded.Send()
		}
		if errors.Is(err, os.ErrDeadlineExceeded) && !isClosed(allWritten) {
			continue
		}
		if mustHalfClose && errors.Is(err, os.ErrDeadlineExceeded) {
			mustHalfClose = false
			_ = c.(interface{ CloseWrite() error }).CloseWrite()
			continue
		}
		if err != nil {
			return normalizeResponses(received)
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// datePattern matches the Date values to replace before parsing. Deleting the field is not enough, because after a
// response to HEAD the following headers are parsed as a body.
var datePattern = regexp.MustCompile(`\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT`)

// normalizeResponses parses raw responses into strings that do not depend on the order of header fields or on
// chunk sizes.
func normalizeResponses(raw []byte) (responses []string) {
	raw = datePattern.ReplaceAll(raw, []byte("Thu, 01 Jan 1970 00:00:00 GMT"))
	for reader := bufio.NewReader(bytes.NewReader(raw)); ; {
		response, err := http.ReadResponse(reader, nil)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return responses
		}
		if err != nil {
			rest, _ := io.ReadAll(reader)
			return append(responses, fmt.Sprintf("%v %q", err, rest))
		}
		body, err := io.ReadAll(response.Body)
		response.Header.Del("Date")
		responses = append(responses, fmt.Sprintf("%s %s %v length %d %v close %v: %q %v %v",
			response.Proto, response.Status, response.Header, response.ContentLength, response.TransferEncoding,
			response.Close, body, response.Trailer, err))
	}
}

// runPlan executes a plan, and returns the responses that the caller read and the requests that the replica
// received. With a long idleTimeout it also waits for late requests on a busy machine, because the edge may
// respond to an incomplete request before the replica has seen it.
func (e *testEdge) runPlan(
	t testing.TB, function *recordingReplica, plan sendPlan, idleTimeout time.Duration,
) (responses, requests []string) {
	t.Helper()
	stragglerDelay := idleTimeout / 5
	if idleTimeout < time.Second {
		stragglerDelay = 0
	}
	<-time.After(stragglerDelay)
	function.takeRequests()
	responses = e.sendRaw(t, plan, idleTimeout)
	<-time.After(stragglerDelay)
	return responses, function.takeRequests()
}

// edgePairPool holds pairs of edges, one with and one without the fast path (the edge's own HTTP/1 parser and
// its event loop). Each pair shares a fake replica. Most of a test's time is spent waiting, so several seeds
// run in parallel.
type edgePairPool chan edgePair

type edgePair struct {
	backend                       *recordingReplica
	withFastPath, withoutFastPath *testEdge
}

func newEdgePairPool(f *testing.F, startEdgeFunc func(useFastPath bool, address string) *testEdge) edgePairPool {
	pool := make(edgePairPool, 6)
	for range cap(pool) {
		backend := startRecordingReplica(f)
		pool <- edgePair{backend, startEdgeFunc(true, backend.address), startEdgeFunc(false, backend.address)}
	}
	return pool
}

// acquire marks the test as parallel, and reserves a pair of edges until it ends.
func (pool edgePairPool) acquire(t *testing.T) (backend *recordingReplica, withFastPath, withoutFastPath *testEdge) {
	t.Parallel()
	reserved := <-pool
	t.Cleanup(func() { pool <- reserved })
	return reserved.backend, reserved.withFastPath, reserved.withoutFastPath
}

// seedRequests has one quoted request per line, taken from the client and request smuggling tests of the
// integration suite and from those of package validate.
//
//go:embed testdata/requests.txt
var seedRequests string

// FuzzFastPathMatchesNetHTTP compares the fast path and its event loop with net/http alone. Whatever a
// caller sends, at once or in two parts, the function must get the same requests and the caller the same
// responses.
func FuzzFastPathMatchesNetHTTP(f *testing.F) {
	addRequestSeeds(f)
	addResponseSeeds(f)
	fuzzRequests(f, startEdge)
}

// FuzzTLSFastPathMatchesNetHTTP is FuzzFastPathMatchesNetHTTP over TLS.
func FuzzTLSFastPathMatchesNetHTTP(f *testing.F) {
	addRequestSeeds(f)
	fuzzRequests(f, startTLSEdge)
}

// addRequestSeeds adds unusual requests, and requests that arrive in parts.
func addRequestSeeds(f *testing.F) {
	first := rawGET("/first")
	for line := range strings.Lines(seedRequests) {
		raw, err := strconv.Unquote(strings.TrimSpace(line))
		if err != nil {
			f.Fatalf("unquoting the seed request %s: %v", line, err)
		}
		addSeed(f, []byte(raw), 0, false, false, false)
		addSeed(f, []byte(raw), 0, false, false, true)
	}
	const post = "POST /function/app/post HTTP/1.1\r\nHost: e\r\nContent-Length: 2\r\n\r\nhi"
	for _, trailing := range []string{"\r\n", "\r\n\r\n", "\n\r\n\r\n", "\r", "", "x", post, " ", "0\r\n\r\n"} {
		addSeed(f, []byte(post+trailing), 0, false, false, false)
		addSeed(f, []byte(post+trailing), len(post), false, false, false)
		addSeed(f, []byte(post+trailing), len(post), false, false, true)
		addSeed(f, []byte(post+trailing), len(post)+1, true, false, false)
		addSeed(f, []byte("PUT"+strings.TrimPrefix(post, "POST")+trailing), 0, false, false, false)
	}
	for _, splitAt := range []int{1, 4, 30, strings.Index(post, "\r\n\r\n") + 3, len(post) - len("hi"), len(post) - 1} {
		for _, longPause := range []bool{false, true} {
			addSeed(f, []byte(post), splitAt, false, longPause, false)
			addSeed(f, []byte(first+post), len(first)+splitAt, false, longPause, false)
			addSeed(f, []byte(post), splitAt, false, longPause, true)
			addSeed(f, []byte(post[:splitAt]), 0, true, longPause, false)
			addSeed(f, []byte(first+post[:splitAt]), len(first), true, longPause, false)
		}
	}
	addSeed(f, []byte("HEAD"+strings.TrimPrefix(first, "GET")), 0, true, false, true)
	addSeed(f, []byte("HEAD /nowhere HTTP/1.1\r\nHost: e\r\n\r\n"), 0, true, true, true)
}

// addResponseSeeds adds requests for each of cannedResponses.
func addResponseSeeds(f *testing.F) {
	for path := range cannedResponses {
		addSeed(f, []byte(rawGET(path)+rawGET("/next")), 0, false, false, false)
		addSeed(f, []byte(rawGET(path)+rawGET("/next")), len(rawGET(path)), false, false, false)
		addSeed(f, []byte(rawGET(path)), 0, true, false, false)
		addSeed(f, []byte(rawGET(path)), 0, false, false, true)
		for _, version := range []string{"1.0", "1.0\r\nConnection: Keep-Alive", "1.1\r\nConnection: close"} {
			request := strings.Replace(rawGET(path), "1.1", version, 1)
			addSeed(f, []byte(request), len(request), false, false, false)
		}
	}
}

func fuzzRequests(f *testing.F, start func(testing.TB, edgetest.Config, ...string) *testEdge) {
	edgePairs := newEdgePairPool(f, func(useFastPath bool, address string) *testEdge {
		return start(f, edgetest.Config{FastPath: useFastPath}, address)
	})
	f.Fuzz(func(t *testing.T, raw []byte, splitAt int, halfClose, longPause, warmUp bool) {
		edgePairs.compare(t, sendPlan{
			raw:       raw,
			cuts:      []int{min(max(splitAt, 0), len(raw))},
			halfClose: halfClose,
			longPause: longPause,
			warmUp:    warmUp,
		})
	})
}

// compare executes a plan with and without the fast path, and fails the test if the caller or the function sees a
// difference.
func (pool edgePairPool) compare(t *testing.T, plan sendPlan) {
	backend, withFastPath, withoutFastPath := pool.acquire(t)
	for _, idleTimeout := range []time.Duration{50 * time.Millisecond, time.Second, 5 * time.Second} {
		responsesFast, requestsFast := withFastPath.runPlan(t, backend, plan, idleTimeout)
		responsesSlow, requestsSlow := withoutFastPath.runPlan(t, backend, plan, idleTimeout)
		if bytes.HasPrefix(plan.raw, []byte("PRI * HTTP/2.0\r\n\r\n")) {
			// HTTP/2 frames have no fixed order, and always come from net/http
			responsesFast = nil
			responsesSlow = nil
			// An invalid stream is reset at once, but its request may already have been forwarded.
			requestsFast, requestsSlow = slices.DeleteFunc(requestsFast, hasIncompleteBody), slices.DeleteFunc(requestsSlow,
				hasIncompleteBody)
		}
		if slices.Equal(responsesFast, responsesSlow) && slices.Equal(requestsFast, requestsSlow) {
			return
		}
		if idleTimeout > time.Second { // retry with a longer timeout first, in case the machine was busy
			t.Errorf("%q, cut at %v, end %v, late %v, warm %v\n"+
				"the caller reads\n%s\nand without the fast path\n%s\n"+
				"the function sees\n%s\nand without the fast path\n%s",
				plan.raw, plan.cuts, plan.halfClose, plan.longPause, plan.warmUp,
				strings.Join(responsesFast, "\n"), strings.Join(responsesSlow, "\n"), strings.Join(requestsFast, "\n"),
				strings.Join(requestsSlow, "\n"))
		}
	}
}

// hasIncompleteBody reports whether a request summary from recordingReplica shows a truncated body.
func hasIncompleteBody(request string) bool {
	return strings.HasSuffix(request, "a body that breaks off")
}

// addSeed is f.Add. With -short it keeps a fixed sample of about one seed in sixteen.
func addSeed(f *testing.F, args ...any) {
	if !testing.Short() || crc32.ChecksumIEEE(fmt.Append(nil, args...))%16 == 0 {
		f.Add(args...)
	}
}
