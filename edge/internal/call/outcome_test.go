package call_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestCallerDisconnectIsNotAFailedCall(t *testing.T) {
	t.Parallel()
	const stream = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n"
	const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
	for name, c := range map[string]struct {
		headers, response string
		fails             bool // the function disconnects; otherwise the caller does
	}{
		"the caller leaves a stream":    {"", stream, false},
		"the caller closes a WebSocket": {upgrade, "HTTP/1.1 101 Switching Protocols\r\n" + upgrade + "\r\n", false},
		"the function breaks off":       {"", stream, true},
		"the function does not answer":  {"", "", true},
	} {
		for _, fast := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", fast path ", fast), func(t *testing.T) {
				t.Parallel()
				function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					conn, _, _ := http.NewResponseController(w).Hijack()
					defer conn.Close()
					io.WriteString(conn, c.response)
					if !c.fails {
						io.Copy(io.Discard, conn)
					}
				}))
				t.Cleanup(function.Close)
				e := edgetest.Start(t, edgetest.Config{FastPath: fast}, function.Listener.Addr().String())
				caller, err := net.Dial("tcp", e.Addr)
				if err != nil {
					t.Fatal(err)
				}
				defer caller.Close()
				io.WriteString(caller, "GET /function/app/ HTTP/1.1\r\nHost: e\r\n"+c.headers+"\r\n")
				if !c.fails {
					bufio.NewReader(caller).ReadString('\n')
					caller.Close()
				}
				f, _ := e.Functions.Get("app")
				testkit.Eventually(t, 10*time.Second, "the outcome is recorded", func() bool {
					return len(f.Outcomes.Snapshot(time.Now()).Last) > 0
				})
				if last := f.Outcomes.Snapshot(time.Now()).Last; len(last) != 1 || last[0].Failed != c.fails {
					t.Errorf("recorded %+v", last)
				}
			})
		}
	}
}
