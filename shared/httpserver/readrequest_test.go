package httpserver

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// getOfSize returns a GET of exactly size bytes, most of which are a cookie.
func getOfSize(size int) string {
	const format = "GET / HTTP/1.1\r\nHost: x\r\nCookie: %s\r\n\r\n"
	return fmt.Sprintf(format, strings.Repeat("c", size-len(fmt.Sprintf(format, ""))))
}

// postOfSize returns a POST of exactly size bytes, most of which are its body.
func postOfSize(size int) string {
	headerBytes := len(rawPost("/", strings.Repeat("x", size))) - size
	return rawPost("/", strings.Repeat("x", size-headerBytes))
}

func TestFastPathServesRequestsUpToItsLimit(t *testing.T) {
	t.Parallel()
	forEachTransport(t, Options{Handler: reportServingPath}, func(t *testing.T, _ *Server, c rawClient) {
		send := func(request string, segmentBytes int) (servedBy string) {
			for segment := range slices.Chunk([]byte(request), segmentBytes) {
				_, _ = c.Write(segment)
				<-time.After(200 * time.Microsecond)
			}
			return c.readBody()
		}
		for _, build := range []func(size int) string{getOfSize, postOfSize} {
			for _, size := range []int{FastPathBufferSize, FastPathBufferSize + 1, MaxFastPathRequestBytes} {
				for _, segmentBytes := range []int{size, 1448} {
					// On a busy machine a request may arrive too slowly. It is then handed over, and a later one returns.
					testkit.Eventually(t, testkit.Deadline, "the fast path serves two requests in a row", func() bool {
						first := send(build(size), segmentBytes)
						second := send(build(size), segmentBytes)
						return first == "us" && second == "us"
					})
				}
			}
			for range 3 {
				if got := send(build(MaxFastPathRequestBytes+1), 1<<20); got != "net/http" {
					t.Fatalf("a request over the limit was served by %s", got)
				}
			}
		}
	})
}

func TestFastPathKeepsLowHeaderLimit(t *testing.T) {
	t.Parallel()
	o := Options{Handler: reportServingPath, MaxHeaderBytes: 4 << 10}
	forEachTransport(t, o, func(t *testing.T, _ *Server, c rawClient) {
		testkit.Eventually(t, testkit.Deadline, "the limit does not apply to a body", func() bool {
			fmt.Fprint(c, postOfSize(MaxFastPathRequestBytes))
			return c.readBody() == "us"
		})
		fmt.Fprint(c, getOfSize(13<<10))
		if body := c.readBody(); !strings.HasPrefix(body, "431 ") {
			t.Errorf("a header over the limit gets %q", body)
		}
	})
}

func TestLargeBodyIsNotOverwrittenAfterItsHandler(t *testing.T) {
	t.Parallel()
	keptBodies := make(chan []byte, 1)
	keep := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		keptBodies <- http1.BodyOf(r)
	})
	forEachTransport(t, Options{Handler: keep}, func(t *testing.T, _ *Server, c rawClient) {
		keptByLetter := map[string][]byte{}
		testkit.Eventually(t, testkit.Deadline, "the fast path has served three bodies", func() bool {
			letter := string(rune('a' + len(keptByLetter)))
			fmt.Fprint(c, rawPost("/", strings.Repeat(letter, 9000)))
			c.readBody()
			if body := <-keptBodies; body != nil {
				keptByLetter[letter] = body
			}
			return len(keptByLetter) == 3
		})
		for letter, body := range keptByLetter {
			if string(body) != strings.Repeat(letter, 9000) {
				t.Errorf("the body of %ss has become %.20q", letter, body)
			}
		}
	})
}

// A connection returns its read buffer to the pool before a request without a body is served.
func TestOtherConnectionsDoNotOverwriteAWaitingRequest(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{})
	proceed := make(chan struct{})
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/wait" {
			arrived <- struct{}{}
			<-proceed
		}
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s%s", r.URL.RawQuery, body)
	})
	s := New(Options{Handler: echo, Plain: true, Log: slog.New(slog.DiscardHandler)})
	runServer(t, s, testkit.Deadline)
	send := func(requests string) rawClient {
		c, err := net.Dial("tcp", s.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
		fmt.Fprint(c, requests)
		return rawClient{t, c, bufio.NewReader(c)}
	}
	const get = "GET /wait?query HTTP/1.1\r\nHost: x\r\n\r\n"
	for _, c := range []struct {
		requests string
		want     []string
	}{
		{get, []string{"query"}},
		{rawPost("/wait", "body"), []string{"body"}},
		{get + rawPost("/", "pipelined"), []string{"query", "pipelined"}},
	} {
		waiting := send(c.requests)
		<-arrived
		for range 20 {
			send(getOfSize(FastPathBufferSize)).readBody()
		}
		proceed <- struct{}{}
		for _, want := range c.want {
			if got := waiting.readBody(); got != want {
				t.Errorf("%q: got %q, want %q", c.requests, got, want)
			}
		}
	}
}
