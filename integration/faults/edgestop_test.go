package faults

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A stopping edge closes standing connections in order: when its last request has ended, or else at EDGE_DRAIN.
func TestStoppingEdgeClosesStandingConnections(t *testing.T) {
	harness.LimitedParallel(t)
	records := harness.NewRecords(t)
	feed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/events" {
			w.Header().Set("Content-Type", "text/event-stream")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	}))
	t.Cleanup(feed.Close)
	stack := cluster.Start(t, cluster.Options{
		Edges:     2,
		Queues:    1,
		Env:       []string{"EDGE_DRAIN=1h"},
		Functions: records.FunctionsYAML(harness.Function{Name: "app"}, harness.Function{Name: "feed", DebugURL: feed.URL}),
		Prelude:   map[string]string{"edge": `[ "$EDGE_NAME" = edge-0 ] || export EDGE_DRAIN=1s`},
	})
	for edge, name := range []string{"after the last request", "at the timeout"} {
		t.Run(name, func(t *testing.T) {
			c := stack.With(t)
			socket := openSilentWebSocket(t, c, edge, "app")
			internalURL := fmt.Sprint("http://127.0.0.1:", c.Ports()[fmt.Sprint("edge-", edge)]["internal"])
			streams := []io.Reader{
				openQuietEventStream(t, c.URL(edge), false), openQuietEventStream(t, c.URL(edge), true),
				openQuietEventStream(t, internalURL, false),
			}
			hold := harness.NewHold(t)
			result := make(chan error, 1)
			go func() {
				status, body, err := c.Get(edge, "/function/app/?"+hold.Query())
				result <- harness.CheckStatus(status, http.StatusOK, body, err)
			}()
			hold.WaitForCalls(records, "app", 1)
			pid := c.PID(fmt.Sprint("edge-", edge))
			c.Signal(fmt.Sprint("edge-", edge), syscall.SIGTERM)
			if edge == 0 {
				testkit.Consistently(t, 500*time.Millisecond, "the WebSocket works beside the request", socket.echoes)
				hold.Release()
				harness.Must(t, harness.Receive(t, result))
			}
			if got, err := io.ReadAll(socket.conn); string(got) != "\x88\x02\x03\xf4" {
				t.Errorf("the WebSocket got %x, %v; want a close frame with the status 1012", got, err)
			}
			for i, stream := range streams {
				if _, err := io.ReadAll(stream); err != nil {
					t.Errorf("event stream %d was cut: %v", i, err)
				}
			}
			harness.WaitForEdgeRestart(c, edge, pid)
		})
	}
}

func (s silentWebSocket) echoes() bool {
	const frame = "\x81\x01x"
	fmt.Fprint(s.conn, frame)
	got, _ := io.ReadAll(io.LimitReader(s.conn, int64(len(frame))))
	return string(got) == frame
}

func openQuietEventStream(t *testing.T, edgeURL string, usesHTTP2 bool) io.Reader {
	t.Helper()
	var protocols http.Protocols
	protocols.SetHTTP1(!usesHTTP2)
	protocols.SetUnencryptedHTTP2(usesHTTP2)
	client := &http.Client{Transport: &http.Transport{Protocols: &protocols}, Timeout: testkit.Deadline}
	resp, err := client.Get(edgeURL + "/function/feed/events")
	harness.Must(t, err)
	t.Cleanup(func() { _ = resp.Body.Close() })
	harness.Must(t, harness.CheckStatus(resp.StatusCode, http.StatusOK, nil, nil))
	return resp.Body
}
