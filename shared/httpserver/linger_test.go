package httpserver

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A client that sends its whole request before reading gets the response, although the server did not read
// the body.
func TestResponseReachesCallerThatIsStillSending(t *testing.T) {
	t.Parallel()
	s := newServer(Options{
		Name: "test",
		Log:  slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			w http.ResponseWriter, _ *http.Request,
		) {
			w.Header().Set("Connection", "close")
			http.Error(w, "too large", http.StatusRequestEntityTooLarge)
		}),
	})
	if err := s.Listen(t.Context(), "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	ctx, shutdown := context.WithCancel(t.Context())
	runErr := make(chan error, 1)
	go func() { runErr <- s.Run(ctx, testkit.Deadline) }()
	conn, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
	body := make([]byte, 20<<20)
	request := bytes.NewBufferString("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 20971520\r\n\r\n")
	request.Write(body)
	if _, err := request.WriteTo(conn); err != nil {
		t.Fatalf("the connection broke while the body was sent: %v", err)
	}
	shutdown() // lingering must also work during shutdown
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != http.StatusRequestEntityTooLarge || !resp.Close {
		t.Errorf("response = %s with Close %v, want 413 and true", resp.Status, resp.Close)
	}
	_ = conn.Close()
	if err := <-runErr; err != nil {
		t.Error(err)
	}
}

// Old clients send a line end after the body of a POST (RFC 9112 §2.2). On a closed socket, it would cause a reset.
func TestLateLineEndDoesNotCutResponse(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	const size = 1 << 20 // more than the client's buffer, and less than the server's
	written := make(chan struct{})
	url, _, _ := startServer(t, Options{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = w.Write(make([]byte, size))
		close(written)
	})}, time.Second)
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	_, _ = io.WriteString(conn, "POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx")
	select {
	case <-written:
		<-time.After(lingerReadTimeout + time.Second) // a quiet client that has everything would be closed by now
	case <-time.After(5 * time.Second): // this system has smaller buffers
	}
	_, _ = io.WriteString(conn, "\r\n")
	if n, err := io.Copy(io.Discard, conn); n < size || err != nil {
		t.Errorf("received %d bytes and error %v", n, err)
	}
}

// The rest of a body is discarded before the next request is read. If it arrives too late, the connection is
// closed.
func TestUnreadBodyIsNeverParsedAsRequest(t *testing.T) {
	t.Parallel()
	paths := make(chan string, 10)
	s := newServer(Options{
		Name: "test",
		Log:  slog.New(slog.DiscardHandler),
		Handler: http.HandlerFunc(func(
			w http.ResponseWriter, r *http.Request,
		) {
			paths <- r.URL.Path
			if r.ContentLength > 0 {
				r.Body = http.NoBody // like a handler that wraps the body: net/http cannot tell how much was read
				_ = http.NewResponseController(w).EnableFullDuplex()
				timeout := testkit.Deadline
				if r.URL.Path == "/late" {
					timeout = 50 * time.Millisecond
				}
				DiscardBody(r, timeout)
			}
		}),
	})
	if err := s.Listen(t.Context(), "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	ctx, shutdown := context.WithCancel(t.Context())
	runErr := make(chan error, 1)
	go func() { runErr <- s.Run(ctx, testkit.Deadline) }()
	const smuggled = "GET /smuggled HTTP/1.1\r\nHost: x\r\n\r\n     "
	for path, bodyArrivesLate := range map[string]bool{"/first": false, "/late": true} {
		conn, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
		in := bufio.NewReader(conn)
		_, _ = conn.Write([]byte("POST " + path + " HTTP/1.1\r\nHost: x\r\nContent-Length: 40\r\n\r\n"))
		if _, err := http.ReadResponse(in, nil); err != nil {
			t.Fatal(err)
		}
		if bodyArrivesLate {
			if _, err := in.ReadByte(); err == nil { // expect EOF once the timeout passes
				t.Error("read data, want EOF")
			}
		}
		_, _ = conn.Write([]byte(smuggled + "GET /next HTTP/1.1\r\nHost: x\r\n\r\n"))
		if _, err := http.ReadResponse(in, nil); (err != nil) != bodyArrivesLate {
			t.Errorf("late %v: the next request: %v", bodyArrivesLate, err)
		}
		_ = conn.Close()
	}
	shutdown()
	if err := <-runErr; err != nil {
		t.Error(err)
	}
	close(paths)
	var servedPaths []string
	for path := range paths {
		servedPaths = append(servedPaths, path)
	}
	slices.Sort(servedPaths)
	if got := strings.Join(servedPaths, " "); got != "/first /late /next" {
		t.Errorf("the server was asked for %s", got)
	}
}
