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

// A function may answer before the body has come. Its caller either keeps a connection that works, or is told that it is closed.
func TestAnEarlyAnswerSaysWhatBecomesOfTheConnection(t *testing.T) {
	t.Parallel()
	early := func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusUnauthorized) }
	hangsUp := func(c net.Conn, r *bufio.Reader) { // without a look at the body
		readHead(r)
		_, _ = io.WriteString(c, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\nConnection: close\r\n\r\nno")
	}
	const never = time.Hour
	for _, c := range []struct {
		name     string
		function string
		body     int
		late     time.Duration // between the head and the body; never: it comes behind the answer
		keeps    bool
	}{
		{"a short body", serve(t, early), 10, 0, true},
		{"a short body that comes late", serve(t, early), 10, 10 * time.Millisecond, true},
		{"a short body that comes behind the answer", raw(t, hangsUp), 10, never, true},
		{"a long body, more than fits between the two", serve(t, early), 32 << 20, 0, false},
		{"a function that hangs up", raw(t, hangsUp), 100_000, time.Millisecond, true},
		{"no answer at all", raw(t, func(_ net.Conn, r *bufio.Reader) { readHead(r) }), 10, 10 * time.Millisecond, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b := setup(t, c.function)
			body := strings.Repeat("x", c.body) // before the call: a busy machine may take seconds to make a long one
			conn, err := net.Dial("tcp", b.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
			sent, answered := make(chan error, 1), make(chan struct{})
			go func() {
				_, _ = fmt.Fprintf(conn, "POST /function/fib HTTP/1.1\r\nHost: e\r\nContent-Length: %d\r\n\r\n", c.body)
				select {
				case <-time.After(c.late): // the caller's own pace
				case <-answered:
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
			close(answered)
			if err := <-sent; err != nil {
				t.Errorf("the rest of the body was not taken: %v", err)
			}
			if resp.Close {
				if c.keeps {
					t.Error("the connection is closed")
				}
				return
			}
			if !c.keeps {
				t.Error("the caller is not told that the connection is closed")
			}
			fmt.Fprint(conn, "GET /function/fib HTTP/1.1\r\nHost: e\r\n\r\n")
			if _, err := http.ReadResponse(in, nil); err != nil {
				t.Errorf("the next request was lost: %v", err)
			}
		})
	}
}
