package httpserver

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// manualLoop is an EventLoop whose connections the test serves.
type manualLoop chan *DetachedConn

func (l manualLoop) Park(d *DetachedConn) { l <- d }
func (manualLoop) Recall()                {}

// startWithDetachedConn returns a server, and both ends of a connection that it has given to its event loop.
func startWithDetachedConn(t *testing.T) (*Server, rawClient, *DetachedConn) {
	t.Helper()
	loop := make(manualLoop, 2)
	s := New(Options{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/detach" {
				MarkDetachable(r)
			}
			fmt.Fprint(w, "ordinary")
		}),
		Log:     slog.New(slog.DiscardHandler),
		Plain:   true,
		Parking: loop,
	})
	runServer(t, s, testkit.Deadline)
	c, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
	client := rawClient{t, c, bufio.NewReader(c)}
	fmt.Fprint(client, rawPost("/detach", ""))
	client.readBody()
	return s, client, <-loop
}

// startOfUpload returns a request with the first five of its twelve bytes in memory.
func startOfUpload(t *testing.T) *http.Request {
	const input = "PUT /file?a HTTP/1.1\r\nHost: x\r\nX-A: 1\r\nContent-Length: 12\r\n\r\nfirst"
	r, _ := new(http1.RequestParser).ReadStart(t.Context(), []byte(input))
	return r
}

func TestContinuedUploadHasItsHeaderAndTheRestOfItsBody(t *testing.T) {
	t.Parallel()
	_, client, detached := startWithDetachedConn(t)
	detached.ContinueUpload(startOfUpload(t), len(" second"), func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s%s %s %s", r.Method, r.Host, r.RequestURI, r.Header.Get("X-A"), body)
	}, func() { t.Error("abort was called, want only the handler") })
	fmt.Fprint(client, " second"+simpleGet)
	for _, want := range []string{"PUT x/file?a 1 first second", "ordinary"} {
		if got := client.readBody(); got != want {
			t.Errorf("response = %q, want %q", got, want)
		}
	}
}

func TestContinuedUploadIsAbortedIfNetHTTPHasStopped(t *testing.T) {
	t.Parallel()
	s, _, detached := startWithDetachedConn(t)
	detached.fastPath.stopHandovers()
	<-s.baseCtx.Done() // Run has returned
	aborted := make(chan struct{})
	detached.ContinueUpload(startOfUpload(t), len(" second"), func(http.ResponseWriter, *http.Request) {
		t.Error("the handler was called, want only abort")
	}, func() { close(aborted) })
	select {
	case <-aborted:
	case <-time.After(testkit.Deadline):
		t.Error("abort was not called")
	}
}
