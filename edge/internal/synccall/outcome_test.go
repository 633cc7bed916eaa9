package synccall_test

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
	const streamingResponse = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n"
	const upgradeHeaders = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
	for name, c := range map[string]struct {
		headers, response   string
		functionDisconnects bool // otherwise the caller disconnects
	}{
		"the caller leaves a stream": {"", streamingResponse, false},
		"the caller closes a WebSocket": {upgradeHeaders,
			"HTTP/1.1 101 Switching Protocols\r\n" + upgradeHeaders + "\r\n", false},
		"the function aborts its response":       {"", streamingResponse, true},
		"the function closes without a response": {"", "", true},
	} {
		for _, useFastPath := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", fast path ", useFastPath), func(t *testing.T) {
				t.Parallel()
				function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					conn, _, _ := http.NewResponseController(w).Hijack()
					defer conn.Close()
					io.WriteString(conn, c.response)
					if !c.functionDisconnects {
						io.Copy(io.Discard, conn)
					}
				}))
				t.Cleanup(function.Close)
				e := edgetest.Start(t, edgetest.Config{FastPath: useFastPath}, function.Listener.Addr().String())
				caller, err := net.Dial("tcp", e.Addr)
				if err != nil {
					t.Fatal(err)
				}
				defer caller.Close()
				io.WriteString(caller, "GET /function/app/ HTTP/1.1\r\nHost: e\r\n"+c.headers+"\r\n")
				if !c.functionDisconnects {
					bufio.NewReader(caller).ReadString('\n')
					caller.Close()
				}
				f, _ := e.Functions.Get("app")
				testkit.Eventually(t, 10*time.Second, "the outcome is recorded", func() bool {
					return len(f.Outcomes.Snapshot(time.Now()).Latest) > 0
				})
				if recorded := f.Outcomes.Snapshot(time.Now()).Latest; len(recorded) != 1 ||
					recorded[0].Failed != c.functionDisconnects {
					t.Errorf("recorded outcomes = %+v, want one with Failed %t", recorded, c.functionDisconnects)
				}
			})
		}
	}
}
