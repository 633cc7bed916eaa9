package eventloop_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// recorder is a fake replica that records the requests it receives, and replies with cannedResponses.
type recorder struct {
	address string

	mu       sync.Mutex // guards all below
	open     int        // requests being read
	requests []string
}

func newRecorder(t testing.TB) *recorder {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &recorder{address: l.Addr().String()}
	var conns sync.WaitGroup
	conns.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			conns.Go(func() { r.serve(c) })
		}
	})
	t.Cleanup(func() { _ = l.Close(); conns.Wait() })
	return r
}

func (r *recorder) serve(c net.Conn) {
	defer c.Close()
	in := bufio.NewReader(c)
	for {
		if _, err := in.Peek(1); err != nil {
			return
		}
		r.record(1, "")
		request, response := r.readRequest(in)
		r.record(-1, request)
		if response == "" {
			return
		}
		if _, err := io.WriteString(c, strings.TrimPrefix(response, "close ")); err != nil ||
			strings.HasPrefix(response, "close ") {
			return
		}
	}
}

func (r *recorder) record(delta int, request string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open += delta
	if request != "" {
		r.requests = append(r.requests, request)
	}
}

// takeRequests waits until no request is being read, and returns the requests that have arrived since the
// last call.
func (r *recorder) takeRequests() []string {
	var requests []string
	_ = testkit.Poll(context.Background(), time.Hour, time.Millisecond, func() error { // the test times out first
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.open > 0 {
			return errors.New("a request is being read")
		}
		requests, r.requests = r.requests, nil
		return nil
	})
	return requests
}

// readRequest reads one request. It returns a summary with the request line, the sorted header fields and the
// body, and the response to send. The response is empty if the request was incomplete.
func (r *recorder) readRequest(in *bufio.Reader) (summary, response string) {
	var raw []string
	for len(raw) == 0 || raw[len(raw)-1] != "\r\n" {
		line, err := in.ReadString('\n')
		if err != nil {
			return fmt.Sprintf("incomplete header: %q", raw), ""
		}
		raw = append(raw, line)
	}
	request, err := http.ReadRequest(bufio.NewReader(io.MultiReader(strings.NewReader(strings.Join(raw, "")), in)))
	if err != nil {
		return fmt.Sprintf("no request: %q", raw), ""
	}
	// The pool adds this field after a replica has closed a reused connection, which depends on earlier
	// inputs.
	raw = slices.DeleteFunc(raw, func(line string) bool { return line == "Connection: close\r\n" })
	slices.Sort(raw[1:])
	body, err := io.ReadAll(request.Body)
	if err != nil {
		return fmt.Sprintf("%q, and a body that breaks off", raw), ""
	}
	response = cannedResponses[request.URL.Path]
	if response == "" {
		response = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nok"
	}
	return fmt.Sprintf("%q %q %v", raw, body, request.Trailer), response
}

// cannedResponses maps a path to a raw response. The prefix "close " makes the recorder close the connection
// afterwards.
var cannedResponses = map[string]string{}

func init() {
	const ok = "HTTP/1.1 200 OK\r\n"
	for path, response := range map[string]string{
		"/chunks":      ok + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n",
		"/trailers":    ok + "Transfer-Encoding: chunked\r\nTrailer: X-Late\r\n\r\n1\r\na\r\n0\r\nX-Late: 1\r\n\r\n",
		"/unannounced": ok + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nX-Late: 1\r\n\r\n",
		"/none":        "HTTP/1.1 204 No Content\r\nX-A: 1\r\n\r\n",
		"/same":        "HTTP/1.1 304 Not Modified\r\nEtag: 1\r\nContent-Type: text/plain\r\nContent-Length: 5\r\n\r\n",
		"/empty":       ok + "Content-Length: 0\r\n\r\n",
		"/to-the-end":  "close " + ok + "Content-Type: text/plain\r\n\r\nall of it",
		"/close":       "close " + ok + "Connection: close\r\nContent-Length: 2\r\n\r\nhi",
		"/kept":        ok + "Connection: keep-alive\r\nKeep-Alive: timeout=5\r\nContent-Length: 2\r\n\r\nhi",
		"/kept-hop":    ok + "Connection: keep-alive, X-Hop\r\nX-Hop: 1\r\nContent-Length: 2\r\n\r\nhi",
		"/kept-close":  "close " + ok + "Connection: keep-alive\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi",
		"/broken":      "close " + ok + "Content-Length: 100\r\n\r\nhi",
		"/too-long":    "close " + ok + "Content-Length: 2\r\n\r\nhiHTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nsmuggled",
		"/nonsense":    "close nonsense\r\n\r\n",
		"/gone":        "close ",
		"/half-head":   "close " + ok + "Content-Le",
		"/half-chunks": "close " + ok + "Transfer-Encoding: chunked\r\n\r\n5\r\nhi",
		"/odd-chunks":  "close " + ok + "Transfer-Encoding: chunked\r\n\r\n2\r\nhi\r\nz\r\nhi\r\n0\r\n\r\n",
		"/switched":    "close HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n",
		"/continue":    "HTTP/1.1 100 Continue\r\n\r\n" + ok + "Content-Length: 2\r\n\r\nhi",
		"/hints":       "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + ok + "Content-Length: 2\r\n\r\nhi",
		"/odd": "HTTP/1.1 299 Fine\r\nx-a:  1 \r\nX-A: 2\r\nX_B: 3\r\nX C: 4\r\nSet-Cookie: a=1\r\n" +
			"Set-Cookie: b=2\r\nDate: today\r\nContent-Length: 0\r\n\r\n",
		"/large":    ok + "Content-Length: 9000\r\n\r\n" + strings.Repeat("large ", 1500),
		"/redirect": "HTTP/1.1 302 Found\r\nLocation: /there\r\nContent-Length: 0\r\n\r\n",
		"/ours": ok + "SlimFaas-Element-Id: 1\r\nAlt-Svc: h3\r\nKeep-Alive: 1\r\nAccess-Control-Allow-Origin: x\r\n" +
			"Content-Length: 0\r\n\r\n",
	} {
		cannedResponses[path] = response
	}
}
