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

// recordingReplica is a fake replica that records the requests it receives, and replies with cannedResponses.
type recordingReplica struct {
	address string

	mu                sync.Mutex // guards all below
	requestsBeingRead int        // requests that have begun to arrive but are not recorded yet
	requests          []string
}

func startRecordingReplica(t testing.TB) *recordingReplica {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &recordingReplica{address: l.Addr().String()}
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

func (r *recordingReplica) serve(c net.Conn) {
	defer c.Close()
	reader := bufio.NewReader(c)
	for {
		if _, err := reader.Peek(1); err != nil {
			return
		}
		// A request has begun to arrive. Count it, so that takeRequests waits for it.
		r.updateProgress(1, "")
		request, response := r.readRequest(reader)
		// The request has been read. Stop counting it, and record it.
		r.updateProgress(-1, request)
		if response == "" {
			return
		}
		if _, err := io.WriteString(c, strings.TrimPrefix(response, "close ")); err != nil ||
			strings.HasPrefix(response, "close ") {
			return
		}
	}
}

// updateProgress adjusts the number of requests being read, and appends request unless it is empty.
func (r *recordingReplica) updateProgress(beingReadDelta int, request string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requestsBeingRead += beingReadDelta
	if request != "" {
		r.requests = append(r.requests, request)
	}
}

// takeRequests waits until no request is being read, and returns the requests that have arrived since the
// last call.
func (r *recordingReplica) takeRequests() []string {
	var requests []string
	_ = testkit.Poll(context.Background(), time.Hour, time.Millisecond, func() error { // the test times out first
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.requestsBeingRead > 0 {
			return errors.New("a request is being read")
		}
		requests, r.requests = r.requests, nil
		return nil
	})
	return requests
}

// readRequest reads one request. It returns a summary with the request line, the sorted header fields and the
// body, and the response to send. The response is empty if the request was incomplete.
func (r *recordingReplica) readRequest(reader *bufio.Reader) (summary, response string) {
	var headerLines []string
	for len(headerLines) == 0 || headerLines[len(headerLines)-1] != "\r\n" {
		line, err := reader.ReadString('\n')
		if err != nil {
			return fmt.Sprintf("incomplete header: %q", headerLines), ""
		}
		headerLines = append(headerLines, line)
	}
	request, err := http.ReadRequest(
		bufio.NewReader(io.MultiReader(strings.NewReader(strings.Join(headerLines, "")), reader)))
	if err != nil {
		return fmt.Sprintf("no request: %q", headerLines), ""
	}
	// The edge's connection pool adds this field after a replica has closed a reused connection. That depends
	// on earlier test inputs, so ignore the field.
	headerLines = slices.DeleteFunc(headerLines, func(line string) bool { return line == "Connection: close\r\n" })
	slices.Sort(headerLines[1:])
	body, err := io.ReadAll(request.Body)
	if err != nil {
		return fmt.Sprintf("%q, and a body that breaks off", headerLines), ""
	}
	response = cannedResponses[request.URL.Path]
	if response == "" {
		response = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nok"
	}
	return fmt.Sprintf("%q %q %v", headerLines, body, request.Trailer), response
}

// cannedResponses maps a path to a raw response. The prefix "close " makes the replica close the connection
// afterwards.
var cannedResponses = map[string]string{}

func init() {
	const statusLine = "HTTP/1.1 200 OK\r\n"
	for path, response := range map[string]string{
		"/chunks":   statusLine + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n",
		"/trailers": statusLine + "Transfer-Encoding: chunked\r\nTrailer: X-Late\r\n\r\n1\r\na\r\n0\r\nX-Late: 1\r\n\r\n",
		// A trailer that the header did not declare.
		"/unannounced": statusLine + "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nX-Late: 1\r\n\r\n",
		"/none":        "HTTP/1.1 204 No Content\r\nX-A: 1\r\n\r\n",
		// The resource is unchanged (304), so there is no body despite the Content-Length.
		"/same":  "HTTP/1.1 304 Not Modified\r\nEtag: 1\r\nContent-Type: text/plain\r\nContent-Length: 5\r\n\r\n",
		"/empty": statusLine + "Content-Length: 0\r\n\r\n",
		// A body that ends when the connection closes.
		"/to-the-end": "close " + statusLine + "Content-Type: text/plain\r\n\r\nall of it",
		"/close":      "close " + statusLine + "Connection: close\r\nContent-Length: 2\r\n\r\nhi",
		// The "/kept" responses have "Connection: keep-alive": alone, together with the name of a hop-by-hop
		// field, and contradicted by "Connection: close".
		"/kept":       statusLine + "Connection: keep-alive\r\nKeep-Alive: timeout=5\r\nContent-Length: 2\r\n\r\nhi",
		"/kept-hop":   statusLine + "Connection: keep-alive, X-Hop\r\nX-Hop: 1\r\nContent-Length: 2\r\n\r\nhi",
		"/kept-close": "close " + statusLine + "Connection: keep-alive\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi",
		// A truncated body, and a body followed by a smuggled second response.
		"/broken": "close " + statusLine + "Content-Length: 100\r\n\r\nhi",
		"/too-long": "close " + statusLine +
			"Content-Length: 2\r\n\r\nhiHTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nsmuggled",
		"/nonsense": "close nonsense\r\n\r\n",
		// No response at all, then a truncated header, a missing last chunk, and an invalid chunk size.
		"/gone":        "close ",
		"/half-head":   "close " + statusLine + "Content-Le",
		"/half-chunks": "close " + statusLine + "Transfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n",
		"/odd-chunks":  "close " + statusLine + "Transfer-Encoding: chunked\r\n\r\n2\r\nhi\r\nz\r\nhi\r\n0\r\n\r\n",
		"/switched":    "close HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n",
		"/continue":    "HTTP/1.1 100 Continue\r\n\r\n" + statusLine + "Content-Length: 2\r\n\r\nhi",
		"/hints":       "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + statusLine + "Content-Length: 2\r\n\r\nhi",
		// An unusual status, and unusual field names and values.
		"/odd": "HTTP/1.1 299 Fine\r\nx-a:  1 \r\nX-A: 2\r\nX_B: 3\r\nX C: 4\r\nSet-Cookie: a=1\r\n" +
			"Set-Cookie: b=2\r\nDate: today\r\nContent-Length: 0\r\n\r\n",
		"/large":    statusLine + "Content-Length: 9000\r\n\r\n" + strings.Repeat("large ", 1500),
		"/redirect": "HTTP/1.1 302 Found\r\nLocation: /there\r\nContent-Length: 0\r\n\r\n",
		// Fields that the edge reserves for itself, drops, or may set itself.
		"/ours": statusLine + "SlimFaas-Element-Id: 1\r\nAlt-Svc: h3\r\nKeep-Alive: 1\r\nAccess-Control-Allow-Origin: x\r\n" +
			"Content-Length: 0\r\n\r\n",
	} {
		cannedResponses[path] = response
	}
}
