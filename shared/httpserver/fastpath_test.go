package httpserver

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// fastPathEnv is the environment variable that is set when this package's tests run a second time, with the
// fast path, which serves simple HTTP/1.1 requests without net/http's server.
const fastPathEnv = "SLIMFAAS_TEST_PLAIN"

// newServer calls New, with the fast path enabled in the second run of the tests.
func newServer(o Options) *Server {
	o.Plain = os.Getenv(fastPathEnv) != ""
	return New(o)
}

// The fast path, which serves simple requests without net/http's server, must be invisible to clients, so
// every test must also pass with it.
func TestAllAgainWithFastPath(t *testing.T) {
	// The last argument names the tests that the second run skips.
	testkit.RerunWithEnv(t, fastPathEnv, "NetHTTPReads")
}

// reportServingPath responds with "us" on the fast path, and with "net/http" otherwise.
var reportServingPath = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	servedBy := "net/http"
	if strings.Contains(string(debug.Stack()), "(*fastPath).serve") {
		servedBy = "us"
	}
	_, _ = io.WriteString(w, servedBy)
})

func TestFastPathHandsOverAtFirstNonSimpleRequest(t *testing.T) {
	t.Parallel()
	s := New(Options{Name: "test", Log: slog.New(slog.DiscardHandler), Handler: reportServingPath, Plain: true})
	runServer(t, s, time.Second)
	const get, host = "GET / HTTP/1.1\r\n", "Host: x\r\n"
	for name, c := range map[string]struct {
		sent []string // each is sent after the response to the previous one
		want string
	}{
		"sequential requests": {[]string{get + host + "\r\n", get + host + "\r\n"}, "us us"},
		"with a body": {[]string{
			"POST / HTTP/1.1\r\n" + host + "Content-Length: 2\r\n\r\nhi", get + host + "\r\n",
		}, "us us"},
		"non-simple request between": {[]string{
			get + host + "\r\n", "HEAD" + get[3:] + host + "\r\n", get + host + "\r\n",
		}, "us net/http"},
		"chunks": {[]string{
			"POST / HTTP/1.1\r\n" + host + "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n", get + host + "\r\n",
		}, "net/http net/http"},
		"a large body":       {[]string{rawPost("/", strings.Repeat("x", MaxFastPathRequestBytes))}, "net/http"},
		"an upgrade":         {[]string{get + host + "Connection: Upgrade\r\nUpgrade: x\r\n\r\n"}, "net/http"},
		"pipelined requests": {[]string{get + host + "\r\n" + get + host + "\r\n", ""}, "us net/http"},
		"CRLF after a POST": {[]string{
			"POST / HTTP/1.1\r\n" + host + "Content-Length: 2\r\n\r\nhi\r\n", get + host + "\r\n",
		}, "us us"},
		"Connection: close": {[]string{get + host + "Connection: close\r\n\r\n"}, "us"},
		"HTTP/1.0":          {[]string{"GET / HTTP/1.0\r\n" + host + "\r\n"}, "us"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conn, err := net.Dial("tcp", s.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			var got []string
			for r, i := bufio.NewReader(conn), 0; i < len(c.sent); i++ {
				if _, err := io.WriteString(conn, c.sent[i]); err != nil {
					t.Fatal(err)
				}
				method := http.MethodGet
				if strings.HasPrefix(c.sent[i], http.MethodHead) {
					method = http.MethodHead
				}
				resp, err := http.ReadResponse(r, &http.Request{Method: method})
				if err != nil {
					t.Fatalf("after %q: %v", got, err)
				}
				body, _ := io.ReadAll(resp.Body)
				if method == http.MethodHead {
					continue
				}
				got = append(got, string(body))
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("served by %q, want %s", got, c.want)
			}
		})
	}
}

// A fast path connection is closed after the idle timeout.
func TestFastPathClosesIdleConnections(t *testing.T) {
	t.Parallel()
	s := New(Options{
		Name:        "test",
		Log:         slog.New(slog.DiscardHandler),
		Handler:     reportServingPath,
		Plain:       true,
		IdleTimeout: 300 * time.Millisecond,
	})
	runServer(t, s, time.Second)
	conn, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, simpleGet); err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(conn)
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	_ = conn.SetReadDeadline(time.Now().Add(testkit.Deadline))
	if _, err := r.ReadByte(); err != io.EOF { // bufio.Reader returns io.EOF unwrapped
		t.Errorf("the connection has not ended: %v", err)
	}
}

// handlersByPath has one handler for each way of writing a response.
var handlersByPath = map[string]http.HandlerFunc{
	"/nothing": func(http.ResponseWriter, *http.Request) {},
	"/guessed": func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") },
	"/untyped": func(w http.ResponseWriter, _ *http.Request) {
		w.Header()["Content-Type"] = nil
		_, _ = io.WriteString(w, "<html>")
	},
	"/encoded": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "x")
		_, _ = io.WriteString(w, "a")
	},
	"/just":  func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 2048)) },
	"/above": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 2049)) },
	"/pieces": func(w http.ResponseWriter, _ *http.Request) {
		for range 300 {
			_, _ = io.WriteString(w, "twenty bytes, again. ")
		}
	},
	"/large": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100000")
		_, _ = w.Write(make([]byte, 100_000))
	},
	"/flushed": func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		_, _ = io.WriteString(w, "a")
	},
	"/flushed2": func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "a")
		_ = http.NewResponseController(w).Flush()
	},
	"/204": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1")
		w.WriteHeader(http.StatusNoContent)
		if _, err := io.WriteString(w, "a"); err == nil {
			panic("wrote a body in a 204 response")
		}
	},
	"/304": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		w.Header().Set("Etag", "1")
		w.WriteHeader(http.StatusNotModified)
	},
	"/strange": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(599) },
	"/twice":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(201); w.WriteHeader(202) },
	"/late":    func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(200); w.Header().Set("X-Late", "1") },
	"/short": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "5")
		_, _ = io.WriteString(w, "a")
	},
	"/long": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1")
		_, _ = io.WriteString(w, "a")
		_, _ = io.WriteString(w, "HTTP/1.1 200 OK\r\n\r\n")
	},
	"/close": func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") },
	"/split": func(w http.ResponseWriter, _ *http.Request) {
		w.Header()["X A"] = []string{"1"}
		w.Header()["X-A"] = []string{" 1\r\nX-B: 2 "}
	},
	"/hints": func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Link", "a"); w.WriteHeader(103) },
	"/trailers": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Trailer", "X-Late, x-never")
		_, _ = io.WriteString(w, "a")
		w.Header().Set("X-Late", "1")
	},
	"/trailers2": func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		w.Header().Set(http.TrailerPrefix+"X-Late", "1")
	},
	"/breaks": func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "a")
		panic(http.ErrAbortHandler)
	},
	"/breaks2": func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		panic("a fault")
	},
}

func TestFastPathResponsesMatchNetHTTP(t *testing.T) {
	t.Parallel()
	var responses [2]map[string]string
	for i, useFastPath := range []bool{true, false} {
		s := New(Options{
			Name:  "test",
			Log:   slog.New(slog.DiscardHandler),
			Plain: useFastPath,
			Handler: http.HandlerFunc(func(
				w http.ResponseWriter, r *http.Request,
			) {
				handlersByPath[r.URL.Path](w, r)
			}),
		})
		runServer(t, s, time.Second)
		responses[i] = map[string]string{}
		for path := range handlersByPath {
			for _, ending := range []string{
				"HTTP/1.1", "HTTP/1.1\r\nConnection: Close", "HTTP/1.0", "HTTP/1.0\r\nConnection: keep-alive",
			} {
				requestStart := "GET " + path + " " + ending
				responses[i][requestStart] = recordResponses(t, s.Addr().String(), requestStart)
			}
		}
	}
	for request, got := range responses[0] {
		if got != responses[1][request] {
			t.Errorf("%q gives\n%.600s\nand from net/http\n%.600s", request, got, responses[1][request])
		}
	}
}

// recordResponses sends a request twice on one connection, and returns a deterministic description of the
// responses.
func recordResponses(t *testing.T, address, requestStart string) string {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testkit.Deadline))
	var text strings.Builder
	for r := bufio.NewReader(conn); ; {
		if _, err := io.WriteString(conn, requestStart+"\r\nHost: x\r\n\r\n"); err != nil {
			return text.String() + "the end"
		}
		for status := 0; status < 200; {
			resp, err := http.ReadResponse(r, nil)
			if err != nil {
				return text.String() + "the end"
			}
			status = resp.StatusCode
			body, err := io.ReadAll(resp.Body)
			resp.Header.Del("Date")
			fmt.Fprintf(&text, "%s %s %v %d %v %v %v %v %q\n",
				resp.Proto, resp.Status, resp.Header, resp.ContentLength, resp.TransferEncoding, resp.Close, resp.Trailer,
				err, body)
		}
		if strings.Count(text.String(), "\n") >= 2 {
			return text.String()
		}
	}
}
