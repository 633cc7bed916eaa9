package eventloop_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// forEachHTTP1Path runs test with an edge for each way of serving HTTP/1. dial returns a connection from
// 127.0.0.<sourceOctet> that is served in that way.
func forEachHTTP1Path(
	t *testing.T, replicaAddrs func(*testing.T) []string,
	test func(t *testing.T, e *testEdge, dial func(sourceOctet byte) *clientConn),
) {
	for _, path := range []string{"net/http", "fast path", "event loop"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			config := edgetest.Config{FastPath: path != "net/http"}
			if path == "fast path" {
				config.ConfigureServer = func(o *httpserver.Options) { o.Parking = nil }
			}
			e := startEdge(t, config, replicaAddrs(t)...)
			test(t, e, func(sourceOctet byte) *clientConn {
				client := e.dial(t, sourceOctet)
				if path == "event loop" {
					e.moveToEventLoop(client, rawGET("/x"))
				}
				return client
			})
		})
	}
}

// scripted is the replicaAddrs of one replica from startScriptedReplica.
func scripted(script func(c net.Conn, r *http.Request)) func(*testing.T) []string {
	return func(t *testing.T) []string { return []string{startScriptedReplica(t, script)} }
}

// readRawHeader reads a header without normalizing it as net/http would.
func readRawHeader(r *bufio.Reader) (header string) {
	for !strings.HasSuffix(header, "\r\n\r\n") {
		line, err := r.ReadString('\n')
		if err != nil {
			return ""
		}
		header += line
	}
	return header
}

func TestResponseHeaderIsRelayedFaithfully(t *testing.T) {
	t.Parallel()
	const (
		ok       = "HTTP/1.1 200 OK\r\n"
		empty    = "Content-Length: 0\r\n\r\n"
		metadata = "x-amz-meta-owner: a\r\nX-AMZ-Meta-camelCase: b\r\nX-Amz-Meta-Canonical: c\r\n"
	)
	metadataLines := strings.Split(strings.TrimSpace(metadata), "\r\n")
	cases := map[string]struct {
		method, response string
		want             []string
		unwanted         string
	}{
		"/metadata":            {"GET", ok + metadata + empty, metadataLines, "X-Amz-Meta-Owner"},
		"/metadata-of-head":    {"HEAD", ok + metadata + "Content-Length: 5\r\n\r\n", metadataLines, "X-Amz-Meta-Owner"},
		"/metadata-chunked":    {"GET", ok + metadata + "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n", metadataLines, "X-Amz-Meta-Owner"},
		"/metadata-underscore": {"GET", ok + "x-amz-meta-my_key: a\r\n" + empty, []string{"x-amz-meta-my_key: a"}, "My_key"},
		"/metadata-after-1xx":  {"GET", "HTTP/1.1 100 Continue\r\n\r\n" + ok + metadata + empty, metadataLines, "X-Amz-Meta-Owner"},
		"/metadata-in-large-header": {
			"GET", ok + "Pad: " + strings.Repeat("p", 50<<10) + "\r\n" + metadata + empty, metadataLines, "X-Amz-Meta-Owner",
		},
		"/metadata-repeated": {
			"GET", ok + "X-Amz-Meta-A: 1\r\nx-amz-meta-a: 2\r\n" + empty, []string{"X-Amz-Meta-A: 1\r\nX-Amz-Meta-A: 2"}, "meta-a",
		},
		"/pragma": {"GET", ok + "Pragma: no-cache\r\n" + empty, []string{"Pragma: no-cache"}, "Cache-Control"},
		"/pragma-with-cache-control": {
			"HEAD", ok + "pragma: no-cache\r\ncache-control: no-cache\r\n" + empty, []string{"Cache-Control: no-cache"}, "pragma",
		},
		"/upgrade-required": {
			"GET", "HTTP/1.1 426 Upgrade Required\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n" + empty,
			[]string{"Upgrade: websocket", "Connection: Upgrade"}, "close",
		},
		"/upgrade-offered": {"GET", ok + "Connection: Upgrade\r\nUpgrade: h2c\r\n" + empty, nil, "Upgrade"},
		"/not-modified": {
			"GET", "HTTP/1.1 304 Not Modified\r\nContent-Type: text/css\r\nContent-Length: 5\r\n\r\n",
			[]string{"content-type: text/css", "content-length: 5"}, "Content-",
		},
	}
	replica := scripted(func(c net.Conn, r *http.Request) { _, _ = io.WriteString(c, cases[r.URL.Path].response) })
	forEachHTTP1Path(t, replica, func(t *testing.T, _ *testEdge, dial func(byte) *clientConn) {
		for path, c := range cases {
			client := dial(externalCaller)
			for range 2 { // the event loop reuses the translation of a repeated header
				client.send(c.method + strings.TrimPrefix(rawGET(path), "GET"))
				header := readRawHeader(client.reader)
				if strings.Contains(header, "chunked") {
					readRawHeader(client.reader) // the last chunk
				}
				for _, line := range c.want {
					if !strings.Contains(header, "\r\n"+line+"\r\n") {
						t.Errorf("%s: %.400q lacks %q", path, header, line)
					}
				}
				if header == "" || strings.Contains(header, c.unwanted) {
					t.Errorf("%s: %.400q is empty or has %q", path, header, c.unwanted)
				}
			}
		}
	})
}

// startHeaderEcho starts a replica that responds with the raw header of each request. It supports no request body.
func startHeaderEcho(t *testing.T) []string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				reader := bufio.NewReader(c)
				for header := readRawHeader(reader); header != ""; header = readRawHeader(reader) {
					fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(header), header)
				}
			}()
		}
	}()
	return []string{l.Addr().String()}
}

func TestRequestHeaderIsRelayedFaithfully(t *testing.T) {
	t.Parallel()
	forEachHTTP1Path(t, startHeaderEcho, func(t *testing.T, _ *testEdge, dial func(byte) *clientConn) {
		for _, method := range []string{"GET", "DELETE", "OPTIONS", "MKCOL"} {
			for _, fields := range []string{
				"", "Content-Length: 0\r\n", "Pragma: no-cache\r\n", "Pragma: no-cache\r\nCache-Control: no-cache\r\n",
			} {
				got := dial(externalCaller).roundTrip(method + " /function/app/ HTTP/1.1\r\nHost: e\r\n" + fields + "\r\n")
				for _, line := range []string{"Content-Length: 0", "Pragma: no-cache", "Cache-Control: no-cache"} {
					if got.status != http.StatusOK || strings.Count(got.body, line) != strings.Count(fields, line) {
						t.Errorf("%s with %q: %d, the function got %q", method, fields, got.status, got.body)
					}
				}
			}
		}
	})
}

func TestBlanksBeforeChunkExtensionAreAccepted(t *testing.T) {
	t.Parallel()
	replica := scripted(func(c net.Conn, _ *http.Request) {
		_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1 ; x=y\r\na\r\n1\t;z\r\nb\r\n0 ;\r\n\r\n")
	})
	forEachHTTP1Path(t, replica, func(t *testing.T, _ *testEdge, dial func(byte) *clientConn) {
		if got := dial(externalCaller).roundTrip(rawGET("/chunks")); got.body != "ab" {
			t.Errorf("GET /chunks = %+v, want the body %q", got, "ab")
		}
	})
}

func TestBlanksBeforeChunkExtensionInRequestGet400(t *testing.T) {
	t.Parallel()
	const (
		header  = "POST /function/app/ HTTP/1.1\r\nHost: e\r\nTransfer-Encoding: chunked\r\n\r\n"
		invalid = header + "1 ; x=y\r\na\r\n0\r\n\r\n"
		valid   = header + "7;x=y\r\n1 ; x\r\n\r\n0\r\n\r\n" // the same line as data
	)
	replica := func(t *testing.T) []string {
		app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if body, err := io.ReadAll(r.Body); err == nil {
				_, _ = w.Write(body)
			}
		}))
		t.Cleanup(app.Close)
		return []string{app.Listener.Addr().String()}
	}
	forEachHTTP1Path(t, replica, func(t *testing.T, _ *testEdge, dial func(byte) *clientConn) {
		alone := dial(externalCaller).roundTrip(invalid)
		if got := dial(externalCaller).roundTrip(valid); got.body != "1 ; x\r\n" {
			t.Errorf("response to the valid request = %+v, want the body %q", got, "1 ; x\r\n")
		}
		client := dial(externalCaller)
		client.roundTrip(rawGET("/x") + invalid)
		pipelined := client.read()
		for name, got := range map[string]reply{"alone": alone, "pipelined": pipelined} {
			if got.status != http.StatusBadRequest {
				t.Errorf("%s: status of the invalid request = %d, want 400", name, got.status)
			}
			if want := "no blanks"; !strings.Contains(got.body, want) {
				t.Errorf("%s: response body = %q, want it to contain %q", name, got.body, want)
			}
		}
	})
}

func TestProcessingRestartsResponseTimeout(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	const count = 12
	replica := scripted(func(c net.Conn, r *http.Request) {
		timeout, _ := time.ParseDuration(r.URL.RawQuery)
		for range count {
			_, _ = io.WriteString(c, "HTTP/1.1 102 Processing\r\n\r\n")
			<-time.After(timeout / 8)
		}
		if r.URL.Path == "/finishes" {
			_, _ = io.WriteString(c, okResponse)
		}
	})
	forEachHTTP1Path(t, replica, func(t *testing.T, e *testEdge, dial func(byte) *clientConn) {
		edgetest.RetryAfterStall(t, 2*time.Second, func(timeout time.Duration) error {
			spec := function.Specification{NumberParallelRequestPerPod: 10}
			spec.Configuration.DefaultSync.HttpTimeout = int(timeout.Seconds())
			e.setFunction("app", spec)
			wantByClient := map[*clientConn]int{}
			for path, want := range map[string]int{"/finishes": http.StatusOK, "/hangs": http.StatusGatewayTimeout} {
				for _, end := range []string{"\r\n", "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n"} {
					client := dial(externalCaller)
					defer client.Close()
					client.send("POST /function/app" + path + "?" + timeout.String() + " HTTP/1.1\r\nHost: e\r\n" + end)
					wantByClient[client] = want
				}
			}
			for client, want := range wantByClient {
				for i := range count {
					if got := client.read(); got.status != http.StatusProcessing {
						return fmt.Errorf("response %d: %+v", i, got)
					}
				}
				if got := client.read(); got.status != want {
					return fmt.Errorf("%+v, want %d", got, want)
				}
			}
			return nil
		})
	})
}
