package eventloop_test

import (
	"bufio"
	"bytes"
	_ "embed"
	"errors"
	"fmt"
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

	"github.com/slimfaas/slimfaas/shared/notify"
)

// finalRequest is sent after everything else. Its response shows that all earlier responses have arrived.
const finalRequest = "GET /health HTTP/1.1\r\nHost: e\r\nConnection: close\r\n\r\n"

// sendPlan describes the bytes that a caller sends, and their timing.
type sendPlan struct {
	raw       []byte
	splitAt   int  // the bytes from this offset are sent after the first response, or after pause
	halfClose bool // close the write side after the last response, instead of sending finalRequest
	longPause bool
	warmUp    bool // first hand the connection to the event loop with a call, then send raw four times
}

// pause returns the delay between two writes, which is either shorter or longer than the fast path waits for
// the rest of a request.
func (s sendPlan) pause() time.Duration {
	if s.longPause {
		return 70 * time.Millisecond
	}
	return 3 * time.Millisecond
}

// pieces returns the caller's writes.
func (s sendPlan) pieces() (all [][]byte) {
	trailing := []byte(finalRequest)
	if s.halfClose {
		trailing = nil
	}
	all = [][]byte{s.raw[:s.splitAt], slices.Concat(s.raw[s.splitAt:], trailing)}
	if s.warmUp {
		all = [][]byte{[]byte(get("/first")), s.raw[:s.splitAt], s.raw[s.splitAt:], s.raw, s.raw, s.raw, trailing}
	}
	return slices.DeleteFunc(all, func(piece []byte) bool { return len(piece) == 0 })
}

// write sends each piece once some response bytes have arrived, or after pause.
func (s sendPlan) write(c net.Conn, responded <-chan struct{}) {
	for i, piece := range s.pieces() {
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
func (e *edge) sendRaw(t testing.TB, plan sendPlan, idleTimeout time.Duration) []string {
	t.Helper()
	c, err := net.Dial("tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	responded, written := notify.New(), make(chan struct{})
	go func() {
		defer close(written)
		plan.write(c, responded)
	}()
	var all []byte
	mustHalfClose := plan.halfClose
	for buffer := make([]byte, 16<<10); ; {
		_ = c.SetReadDeadline(time.Now().Add(plan.pause() + idleTimeout))
		n, err := c.Read(buffer)
		all = append(all, buffer[:n]...)
		if n > 0 {
			responded.Send()
		}
		if errors.Is(err, os.ErrDeadlineExceeded) && !isClosed(written) {
			continue
		}
		if mustHalfClose && errors.Is(err, os.ErrDeadlineExceeded) {
			mustHalfClose = false
			_ = c.(*net.TCPConn).CloseWrite()
			continue
		}
		if err != nil {
			return normalizeResponses(all)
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

// dates matches the Date values to replace before parsing. Deleting the field is not enough, because after a
// response to HEAD the following headers are parsed as a body.
var dates = regexp.MustCompile(`\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT`)

// normalizeResponses parses raw responses into strings that do not depend on the order of header fields or on
// chunk sizes.
func normalizeResponses(raw []byte) (all []string) {
	raw = dates.ReplaceAll(raw, []byte("Thu, 01 Jan 1970 00:00:00 GMT"))
	for in := bufio.NewReader(bytes.NewReader(raw)); ; {
		response, err := http.ReadResponse(in, nil)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return all
		}
		if err != nil {
			rest, _ := io.ReadAll(in)
			return append(all, fmt.Sprintf("%v %q", err, rest))
		}
		body, err := io.ReadAll(response.Body)
		response.Header.Del("Date")
		all = append(all, fmt.Sprintf("%s %v length %d %v close %v: %q %v %v",
			response.Status, response.Header, response.ContentLength, response.TransferEncoding, response.Close, body,
			response.Trailer, err))
	}
}

// observe executes a plan, and returns the responses that the caller read and the requests that the replica
// received. With a long idleTimeout it also waits for stragglers on a busy machine, because the edge responds
// to an incomplete request before the replica has seen it.
func (e *edge) observe(
	t testing.TB, function *recorder, plan sendPlan, idleTimeout time.Duration,
) (responses, backend []string) {
	t.Helper()
	settle := idleTimeout / 5
	if idleTimeout < time.Second {
		settle = 0
	}
	<-time.After(settle)
	function.takeRequests()
	responses = e.sendRaw(t, plan, idleTimeout)
	<-time.After(settle)
	return responses, function.takeRequests()
}

// rigPool holds pairs of edges, one with and one without the fast path, each pair in front of a recorder.
// Most of a test's time is spent waiting, so several seeds run in parallel.
type rigPool chan rig

type rig struct {
	backend    *recorder
	fast, slow *edge
}

func newRigs(f *testing.F, start func(fast bool, address string) *edge) rigPool {
	all := make(rigPool, 6)
	for range cap(all) {
		backend := newRecorder(f)
		all <- rig{backend, start(true, backend.address), start(false, backend.address)}
	}
	return all
}

// acquire marks the test as parallel, and reserves a rig until it ends.
func (all rigPool) acquire(t *testing.T) (backend *recorder, fast, slow *edge) {
	t.Parallel()
	one := <-all
	t.Cleanup(func() { all <- one })
	return one.backend, one.fast, one.slow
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
	first := get("/first")
	for line := range strings.Lines(seedRequests) {
		raw, err := strconv.Unquote(strings.TrimSpace(line))
		if err != nil {
			f.Fatalf("%s: %v", line, err)
		}
		f.Add([]byte(raw), 0, false, false, false)
		f.Add([]byte(raw), 0, false, false, true)
	}
	const post = "POST /function/app/post HTTP/1.1\r\nHost: e\r\nContent-Length: 2\r\n\r\nhi"
	for _, trailing := range []string{"\r\n", "\r\n\r\n", "\n\r\n\r\n", "\r", "", "x", post, " ", "0\r\n\r\n"} {
		f.Add([]byte(post+trailing), 0, false, false, false)
		f.Add([]byte(post+trailing), len(post), false, false, false)
		f.Add([]byte(post+trailing), len(post), false, false, true)
		f.Add([]byte(post+trailing), len(post)+1, true, false, false)
		f.Add([]byte("PUT"+strings.TrimPrefix(post, "POST")+trailing), 0, false, false, false)
	}
	for _, cut := range []int{1, 4, 30, strings.Index(post, "\r\n\r\n") + 3, len(post) - len("hi"), len(post) - 1} {
		for _, late := range []bool{false, true} {
			f.Add([]byte(post), cut, false, late, false)
			f.Add([]byte(first+post), len(first)+cut, false, late, false)
			f.Add([]byte(post), cut, false, late, true)
			f.Add([]byte(post[:cut]), 0, true, late, false)
			f.Add([]byte(first+post[:cut]), len(first), true, late, false)
		}
	}
	f.Add([]byte("HEAD"+strings.TrimPrefix(first, "GET")), 0, true, false, true)
	f.Add([]byte("HEAD /nowhere HTTP/1.1\r\nHost: e\r\n\r\n"), 0, true, true, true)
	for path := range cannedResponses {
		f.Add([]byte(get(path)+get("/next")), 0, false, false, false)
		f.Add([]byte(get(path)+get("/next")), len(get(path)), false, false, false)
		f.Add([]byte(get(path)), 0, true, false, false)
		f.Add([]byte(get(path)), 0, false, false, true)
	}
	rigs := newRigs(f, func(fast bool, address string) *edge { return newEdge(f, fast, address) })
	f.Fuzz(func(t *testing.T, raw []byte, cut int, end, late, warm bool) {
		backend, fast, slow := rigs.acquire(t)
		plan := sendPlan{raw: raw, splitAt: min(max(cut, 0), len(raw)), halfClose: end, longPause: late, warmUp: warm}
		for _, idleTimeout := range []time.Duration{50 * time.Millisecond, time.Second, 5 * time.Second} {
			responsesFast, requestsFast := fast.observe(t, backend, plan, idleTimeout)
			responsesSlow, requestsSlow := slow.observe(t, backend, plan, idleTimeout)
			if bytes.HasPrefix(raw, []byte("PRI * HTTP/2.0\r\n\r\n")) {
				// HTTP/2 frames have no fixed order, and always come from net/http
				responsesFast, responsesSlow = nil, nil
				// An invalid stream is reset at once, but its request may already have been forwarded.
				requestsFast, requestsSlow = slices.DeleteFunc(requestsFast, hasIncompleteBody), slices.DeleteFunc(requestsSlow,
					hasIncompleteBody)
			}
			if slices.Equal(responsesFast, responsesSlow) && slices.Equal(requestsFast, requestsSlow) {
				return
			}
			if idleTimeout > time.Second { // else the machine may have been busy
				t.Errorf("%q, cut at %d, end %v, late %v, warm %v\n"+
					"the caller reads\n%s\nand without the fast path\n%s\n"+
					"the function sees\n%s\nand without the fast path\n%s",
					raw, plan.splitAt, end, late, warm,
					strings.Join(responsesFast, "\n"), strings.Join(responsesSlow, "\n"), strings.Join(requestsFast, "\n"),
					strings.Join(requestsSlow, "\n"))
			}
		}
	})
}

func hasIncompleteBody(request string) bool {
	return strings.HasSuffix(request, "a body that breaks off")
}
