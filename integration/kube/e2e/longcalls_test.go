package e2e

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"
)

// longCallChecker makes 70 s calls through a proxy to the recorder, a function that logs the requests it
// receives. Many proxies time out after 60 s by default.
type longCallChecker struct {
	url           string
	readRecording func() (string, error) // returns the recorder's log
}

// checkLongCalls checks an aborted stream, an idle WebSocket and event stream, a slow response and a slow upload.
func (l longCallChecker) checkLongCalls(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	abortCtx, abort := context.WithCancel(ctx)
	defer abort()
	expectLine(t, bufio.NewReader(l.openResponse(abortCtx, t, "/leaves?stream=2&every=600000", nil)), "data: 0\n")
	abort()
	l.waitForRecording(t, `/leaves.*"Aborted":true`)

	// The socket and the stream are silent during the long call.
	socket, upgraded := l.openResponse(ctx, t, "/", nil, "Connection", "Upgrade", "Upgrade",
		"websocket").(io.ReadWriteCloser)
	if !upgraded {
		t.Fatal("there is no WebSocket")
	}
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	events := bufio.NewReader(l.openResponse(ctx, t, "/?stream=2&every=70000", nil))
	l.openResponse(ctx, t, "/?ms=70000", nil)
	for _, line := range []string{"data: 0\n", "\n", "data: 1\n"} {
		expectLine(t, events, line)
	}
	fmt.Fprintln(socket, "still there")
	expectLine(t, bufio.NewReader(socket), "still there\n")

	upload := make([]byte, 200<<20)
	l.openResponse(ctx, t, "/?hash=1&every=350", upload)
	l.waitForRecording(t, fmt.Sprintf("%x %d", sha256.Sum256(upload), len(upload)))
}

// openResponse sends a request and returns the unread response body. It fails the test on a status above 200.
func (l longCallChecker) openResponse(
	ctx context.Context, t *testing.T, target string, body []byte, headerPairs ...string,
) io.Reader {
	t.Helper()
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(ctx, method, l.url+target, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "app.example.com"
	for i := 0; i+1 < len(headerPairs); i += 2 {
		r.Header.Set(headerPairs[i], headerPairs[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode > http.StatusOK {
		t.Fatalf("%s returned %s", target, resp.Status)
	}
	return resp.Body
}

func (l longCallChecker) waitForRecording(t *testing.T, pattern string) {
	t.Helper()
	eventually(t, 30*time.Second, "the function has seen "+pattern, func() error {
		text, err := l.readRecording()
		if err == nil && !regexp.MustCompile(pattern).MatchString(text) {
			err = fmt.Errorf("it has seen %s", text)
		}
		return err
	})
}

func expectLine(t *testing.T, reader *bufio.Reader, want string) {
	t.Helper()
	if got, err := reader.ReadString('\n'); got != want {
		t.Errorf("read %q, %v, want %q", got, err, want)
	}
}
