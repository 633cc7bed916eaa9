package proxy_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// A function may respond before the request body has arrived. The caller must then either keep a working
// connection or receive "Connection: close".
func TestEarlyResponseKeepsConnectionOrAnnouncesClose(t *testing.T) {
	t.Parallel()
	respondsEarly := func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusUnauthorized) }
	hangsUp := func(c net.Conn, r *bufio.Reader) { // without reading the body
		readHeaderLines(r)
		_, _ = io.WriteString(c, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\nConnection: close\r\n\r\nno")
	}
	const never = time.Hour
	for _, c := range []struct {
		name          string
		function      string
		bodySize      int
		bodyDelay     time.Duration // after the header; never: only after the response
		wantKeepAlive bool
	}{
		{"a short body", startFunction(t, respondsEarly), 10, 0, true},
		{"a short body that comes late", startFunction(t, respondsEarly), 10, 10 * time.Millisecond, true},
		{"a short body sent after the response", startRawFunction(t, hangsUp), 10, never, true},
		{"a body larger than the socket buffers", startFunction(t, respondsEarly), 32 << 20, 0, false},
		{"a function that hangs up", startRawFunction(t, hangsUp), 100_000, time.Millisecond, true},
		{"no response", startRawFunction(t, func(_ net.Conn, r *bufio.Reader) {
			readHeaderLines(r)
		}), 10, 10 * time.Millisecond, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := startProxy(t, c.function)
			body := strings.Repeat("x", c.bodySize) // built first, as that can take seconds on a busy machine
			conn, err := net.Dial("tcp", p.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
			sent, responded := make(chan error, 1), make(chan struct{})
			go func() {
				_, _ = fmt.Fprintf(conn, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n", c.bodySize)
				select {
				case <-time.After(c.bodyDelay):
				case <-responded:
				}
				_, err := io.WriteString(conn, body)
				sent <- err
			}()
			in := bufio.NewReader(conn)
			resp, err := http.ReadResponse(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != http.StatusUnauthorized && resp.StatusCode != http.StatusBadGateway {
				t.Fatalf("%s %q: %v", resp.Status, text, err)
			}
			close(responded)
			if err := <-sent; err != nil {
				t.Errorf("writing the rest of the body: %v", err)
			}
			if resp.Close {
				if c.wantKeepAlive {
					t.Error("the connection is closed")
				}
				return
			}
			if !c.wantKeepAlive {
				t.Error("the response does not announce that the connection closes")
			}
			fmt.Fprint(conn, "GET /function/fib HTTP/1.1\r\nHost: e\r\n\r\n")
			if _, err := http.ReadResponse(in, nil); err != nil {
				t.Errorf("the next request was lost: %v", err)
			}
		})
	}
}
