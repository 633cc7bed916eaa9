package httpserver

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// expiredBodyDeadline makes every read fail to which Options.BodyDeadline applies.
func expiredBodyDeadline(time.Time, time.Time, int64) time.Time { return time.Unix(1, 0) }

// forPlainAndTLS runs test with a server without TLS, and again with one that uses it.
func forPlainAndTLS(t *testing.T, o Options, test func(t *testing.T, dial func(*testing.T) rawClient)) {
	t.Run("without TLS", func(t *testing.T) {
		url, _, _ := startServer(t, o, 0)
		test(t, func(t *testing.T) rawClient {
			c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			return rawClient{t, c, bufio.NewReader(c)}
		})
	})
	t.Run("with TLS", func(t *testing.T) { test(t, startTLSServer(t, o).dial) })
}

func TestStalledBodyClosesConnection(t *testing.T) {
	t.Parallel()
	const (
		withLength = " HTTP/1.1\r\nHost: x\r\nContent-Length: 200000\r\n\r\nabc"
		chunked    = " HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"
		unmet      = "POST / HTTP/1.1\r\nHost: x\r\nExpect: more\r\nContent-Length: 9\r\n\r\n"
	)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch controller := http.NewResponseController(w); r.URL.Path {
		case "/flush":
			_ = controller.Flush()
		case "/read":
			_, _ = io.Copy(io.Discard, r.Body)
		case "/clear":
			_ = controller.SetReadDeadline(time.Time{})
		case "/abort":
			_ = controller.SetReadDeadline(time.Time{})
			panic(http.ErrAbortHandler)
		case "/close":
			w.Header().Set("Connection", "close")
		}
	})
	options := Options{Handler: handler, BodyDeadline: expiredBodyDeadline}
	forPlainAndTLS(t, options, func(t *testing.T, dial func(*testing.T) rawClient) {
		for name, test := range map[string]struct{ request, want string }{
			"with a length":        {"POST /" + withLength, "200 OK"},
			"chunked":              {"POST /" + chunked, "200 OK"},
			"flushed response":     {"POST /flush" + withLength, "200 OK"},
			"handler reads":        {"POST /read" + withLength, "200 OK"},
			"deadline was cleared": {"POST /clear" + withLength, "200 OK"},
			"handler aborts":       {"POST /abort" + withLength, ""},
			"response closes":      {"POST /close" + chunked, "200 OK"},
			"OPTIONS *":            {"OPTIONS *" + withLength, "200 OK"},
			"unmet expectation":    {unmet, "417"},
			"pipelined":            {"HEAD / HTTP/1.1\r\nHost: x\r\n\r\n" + unmet, "417"},
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				c := dial(t)
				_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
				fmt.Fprint(c, test.request)
				if got, err := io.ReadAll(c); err != nil || !strings.Contains(string(got), test.want) {
					t.Errorf("got %q, %v; want %q and the end of the connection", got, err, test.want)
				}
			})
		}
	})
}

func TestBodyDeadlineLeavesOtherReadsAlone(t *testing.T) {
	t.Parallel()
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		controller := http.NewResponseController(w)
		switch r.URL.Path {
		case "/unlimited":
			_ = controller.SetReadDeadline(time.Time{})
			n, err := io.Copy(io.Discard, r.Body)
			fmt.Fprint(w, n, err)
		case "/hijack":
			c, buffers, _ := controller.Hijack()
			go func() {
				defer c.Close()
				n, err := io.CopyN(io.Discard, buffers, 100_000)
				fmt.Fprintf(c, "HTTP/1.0 200 OK\r\n\r\n%d %v", n, err)
			}()
		default:
			_ = controller.Flush() // discards the body, after which net/http watches for a disconnect
			select {
			case <-r.Context().Done():
			case <-time.After(50 * time.Millisecond):
			}
			fmt.Fprint(w, r.Context().Err())
		}
	})
	options := Options{Handler: handler, BodyDeadline: expiredBodyDeadline}
	forPlainAndTLS(t, options, func(t *testing.T, dial func(*testing.T) rawClient) {
		upload := " HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n" + strings.Repeat("x", 100_000)
		for _, test := range []struct{ name, request, want string }{
			{"a handler without a limit", "POST /unlimited" + upload, "100000 <nil>"},
			{"a complete body", "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "<nil>"},
			{"no body", "GET / HTTP/1.1\r\nHost: x\r\nTe: trailers\r\n\r\n", "<nil>"},
			{"a hijacked connection", "POST /hijack" + upload, "100000 <nil>"},
		} {
			c := dial(t)
			_ = c.SetDeadline(time.Now().Add(testkit.Deadline))
			fmt.Fprint(c, "HEAD /unlimited HTTP/1.1\r\nHost: x\r\n\r\n")
			if _, err := http.ReadResponse(c.in, &http.Request{Method: http.MethodHead}); err != nil {
				t.Fatal(err)
			}
			fmt.Fprint(c, test.request)
			if got := c.readBody(); got != test.want {
				t.Errorf("%s: response = %q, want %q", test.name, got, test.want)
			}
		}
	})
}

func TestBodyDeadlineDoesNotApplyToHTTP2(t *testing.T) {
	t.Parallel()
	const size = 4 << 20
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, n)
	})
	url, _, _ := startServer(t, Options{Handler: handler, BodyDeadline: expiredBodyDeadline}, 0)
	client := newClient(t, true)
	for range 2 {
		resp, err := client.Post(url, "", strings.NewReader(strings.Repeat("x", size)))
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if string(got) != fmt.Sprint(size) {
			t.Errorf("the handler read %s bytes, want %d", got, size)
		}
	}
}

// The time before the first read may have been a cold start.
func TestBodyDeadlineCountsFromFirstReadAndFollowsProgress(t *testing.T) {
	t.Parallel()
	type read struct {
		start     time.Time
		bytesRead int64
	}
	reads, returnedAt := make(chan read, 10), make(chan time.Time, 1)
	url, _, _ := startServer(t, Options{
		Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { returnedAt <- time.Now() }),
		BodyDeadline: func(start, now time.Time, bytesRead int64) time.Time {
			reads <- read{start, bytesRead}
			return now.Add(time.Hour)
		},
	}, 0)
	c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\n")
	earliest := <-returnedAt
	for want := range int64(3) {
		if got := <-reads; got.bytesRead != want || got.start.Before(earliest) {
			t.Errorf("read after %d bytes since %v, want %d bytes since %v or later", got.bytesRead, got.start, want, earliest)
		}
		fmt.Fprint(c, "x")
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.Close {
		t.Error("the response closes the connection, want it kept")
	}
}
