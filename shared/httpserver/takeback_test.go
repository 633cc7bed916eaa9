package httpserver

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// forEachTransport runs test against a server with the fast path, with and without TLS.
func forEachTransport(t *testing.T, o Options, test func(t *testing.T, s *Server, c rawClient)) {
	t.Run("TLS", func(t *testing.T) {
		s := startTLSServer(t, o)
		test(t, s.Server, s.dial(t))
	})
	t.Run("plaintext", func(t *testing.T) {
		o.Log = slog.New(slog.DiscardHandler)
		o.Plain = true
		s := New(o)
		runServer(t, s, testkit.Deadline)
		c, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
		test(t, s, rawClient{t, c, bufio.NewReader(c)})
	})
}

func rawPost(path, body string) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
}

func TestConnectionReturnsToFastPath(t *testing.T) {
	t.Parallel()
	forEachTransport(t, Options{Handler: reportServingPath}, func(t *testing.T, s *Server, c rawClient) {
		upload := rawPost("/", strings.Repeat("x", MaxFastPathRequestBytes))
		const chunked = "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"
		const negotiating = "GET / HTTP/1.1\r\nHost: x\r\nTE: trailers\r\n\r\n"
		for i, step := range []struct{ request, want string }{
			{upload, "net/http"},
			{simpleGet, "net/http"},
			{chunked, "net/http"},
			{simpleGet, "net/http"},
			{negotiating, "net/http"},
			{simpleGet, "net/http"},
			{simpleGet, "us"},
			{simpleGet, "us"},
			{upload, "net/http"},
			{rawPost("/", "a") + "\r\n", "net/http"},
			{rawPost("/", "b") + "\r\n", "us"},
			{simpleGet, "us"},
		} {
			fmt.Fprint(c, step.request)
			if got := c.readBody(); got != step.want {
				t.Fatalf("request %d was served by %s, want %s", i, got, step.want)
			}
		}
		if open, _ := s.Conns(); open != 1 {
			t.Errorf("%d connections are tracked, want 1", open)
		}
		_ = c.Close()
		testkit.Eventually(t, testkit.Deadline, "the connection is forgotten", func() bool {
			open, _ := s.Conns()
			return open == 0 && s.OpenRequests() == 0
		})
	})
}

func TestReturningConnectionKeepsPipelinedBytes(t *testing.T) {
	t.Parallel()
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s", r.RequestURI, body)
	})
	forEachTransport(t, Options{Handler: echo}, func(t *testing.T, _ *Server, c rawClient) {
		var input strings.Builder
		var want []string
		for i := range 300 {
			body := strings.Repeat(simpleGet, i*i%701) // a lost byte would turn it into requests
			input.WriteString(rawPost(fmt.Sprint("/", i), body))
			want = append(want, fmt.Sprintf("/%d %s", i, body))
		}
		go func() { _, _ = io.WriteString(c, input.String()) }()
		for _, response := range want {
			if got := c.readBody(); got != response {
				t.Fatalf("got %.40q (%d bytes), want %.40q (%d)", got, len(got), response, len(response))
			}
		}
		// Each length of a following request's start arrives with the request that returns the connection.
		next, upload := rawPost("/next", "body"), rawPost("/", strings.Repeat("x", MaxFastPathRequestBytes))
		for cut := range len(next) {
			for _, sent := range []string{upload, simpleGet, simpleGet + next[:cut]} {
				fmt.Fprint(c, sent)
				c.readBody()
			}
			fmt.Fprint(c, next[cut:])
			if got := c.readBody(); got != "/next body" {
				t.Fatalf("with %d bytes read ahead: got %q", cut, got)
			}
		}
	})
}

// A shutdown may already have stopped waiting for the fast path, and would then cut the request.
func TestConnectionStaysWithNetHTTPDuringShutdown(t *testing.T) {
	t.Parallel()
	forEachTransport(t, Options{Handler: reportServingPath}, func(t *testing.T, s *Server, c rawClient) {
		for _, request := range []string{rawPost("/", strings.Repeat("x", 64<<10)), simpleGet} {
			fmt.Fprint(c, request)
			c.readBody()
		}
		s.listener.draining.Store(true) // the first step of a shutdown, before it closes idle connections
		fmt.Fprint(c, simpleGet)
		if got := c.readBody(); got != "net/http" {
			t.Errorf("the request was served by %s, want net/http", got)
		}
	})
}
