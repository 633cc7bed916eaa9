package httpapi_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/async"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/socket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type acceptingQueue struct{}

func (acceptingQueue) Do(context.Context, *wire.Op) (*wire.OpResult, error) {
	return &wire.OpResult{}, nil
}

// refuseIncompleteBody receives a body as the routes that store one do.
func refuseIncompleteBody(w http.ResponseWriter, r *http.Request) {
	const maxBytes = 10 << 20
	memory, _ := storedrequest.NewBudget(1, maxBytes, quota.Rule{}).Reserve(quota.Caller{})
	_, stream, err := storedrequest.ReadOrStreamBody(w, r, wire.PartSize, maxBytes, memory)
	if stream != nil {
		defer stream.ClearReadDeadline()
		_, err = async.NewUploader(acceptingQueue{}, nil).UploadFile(r.Context(), stream, false, nil)
	}
	httpapi.RefuseBody(w, r, err, storedrequest.Limit{})
}

func TestPausedBodyGets408AndItsConnectionIsClosed(t *testing.T) {
	for name, test := range map[string]struct {
		framing string
		after   time.Duration
	}{
		"small":   {"Content-Length: 10000\r\n", time.Minute},
		"chunked": {"Transfer-Encoding: chunked\r\n\r\nffff", time.Minute},
		"large":   {"Content-Length: 5000000\r\n", 45 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				listener, err := socket.Listen(t.Context(), "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				server := &http.Server{Handler: http.HandlerFunc(refuseIncompleteBody), ReadHeaderTimeout: time.Hour}
				go func() { _ = server.Serve(listener) }()
				defer server.Close()
				conn, err := new(socket.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				start := time.Now()
				_ = conn.SetDeadline(start.Add(time.Hour))
				fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: e\r\n%s\r\n%s", test.framing, strings.Repeat("x", 5000))
				response, err := io.ReadAll(conn)
				elapsed := time.Since(start).Truncate(time.Second)
				if err != nil || !strings.HasPrefix(string(response), "HTTP/1.1 408") || elapsed != test.after {
					t.Errorf("got %q, %v after %v; want 408 after %v", response, err, elapsed, test.after)
				}
			})
		})
	}
}
