package storedrequest

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// serveOnce responds to one request without reading its body, and then passes the connection to end.
func serveOnce(t *testing.T, response string, end func(*net.TCPConn)) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		http.ReadRequest(bufio.NewReader(conn))
		io.WriteString(conn, response)
		end(conn.(*net.TCPConn))
	}()
	return listener.Addr().String()
}

func TestCallSucceedsOnlyWithACompleteResponse(t *testing.T) {
	t.Parallel()
	closes := func(*net.TCPConn) {}
	resets := func(c *net.TCPConn) { c.SetLinger(0) }
	hangs := func(c *net.TCPConn) { io.Copy(io.Discard, c) }
	const short, untilClose = "200 OK\r\nContent-Length: 8\r\n\r\nhalf", "200 OK\r\n\r\nhalf"
	for name, c := range map[string]struct {
		response, requestBody string
		end                   func(*net.TCPConn)
		wantError             string
	}{
		"whole length":        {"200 OK\r\nContent-Length: 4\r\n\r\ndone", "", closes, ""},
		"ended by closing":    {untilClose, "", closes, ""},
		"short":               {short, "", closes, wire.ReasonConnectionClosed},
		"short beyond 1 MiB":  {"200 OK\r\nContent-Length: 3000000\r\n\r\n" + strings.Repeat("x", 2<<20), "", closes, "closed"},
		"short 202":           {"202 Accepted\r\nContent-Length: 8\r\n\r\nhalf", "", closes, ""},
		"reset":               {untilClose, "", resets, wire.ReasonConnectionReset},
		"reset, body ignored": {"200 OK\r\nConnection: close\r\nContent-Length: 8\r\n\r\nhalf", "body", resets, ""},
		"reset by Python":     {"200 OK\r\nServer: BaseHTTP/0.6\r\nContent-Length: 8\r\n\r\nhalf", "body", resets, ""},
		"late with a length":  {short, "", hangs, "within 1s"},
		"late without one":    {untilClose, "", hangs, "within 1s"},
	} {
		for suffix, keepsResult := range map[string]bool{"": false, ", result kept": true} {
			t.Run(name+suffix, func(t *testing.T) {
				t.Parallel()
				target := targetAt(serveOnce(t, "HTTP/1.1 "+c.response, c.end))
				target.Spec = &function.Specification{}
				timeout := testkit.Deadline
				if strings.HasPrefix(name, "late") {
					timeout = 200 * time.Millisecond
				}
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				var memory *Reservation
				if keepsResult {
					memory, _ = NewBudget(1, 4<<20, noCallerLimit).Reserve(quota.Caller{})
				}
				request := &wire.StoredRequest{Method: "POST", Path: "/", Body: []byte(c.requestBody)}
				got := ""
				if _, err := newTestTransport(t).SendCall(ctx, target, request, nil, nil, memory); err != nil {
					got = DescribeError(err, time.Second, "DefaultAsync")
				}
				if (got == "") != (c.wantError == "") || !strings.Contains(got, c.wantError) {
					t.Errorf("error of the attempt = %q, want %q", got, c.wantError)
				}
			})
		}
	}
}
