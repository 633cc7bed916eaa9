package faults

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// The client calls edge 1, and the operator asks edge 0.
func TestReconnectingClientIsNamed(t *testing.T) {
	harness.LimitedParallel(t)
	const clientAddress = "127.0.0.77"
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Edges:  2,
		Env:    []string{"SCALER_IDLE_DRAIN_TIMEOUT=1s"},
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{
			Name: "chat",
			Annotations: map[string]string{
				"TimeoutSecondBeforeSetReplicasMin": "1", "StreamIdleTimeout": "1s",
			},
		}),
	})
	var client sync.WaitGroup
	t.Cleanup(client.Wait)
	edgeAddress := strings.TrimPrefix(c.URL(1), "http://")
	client.Go(func() {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(clientAddress)}}
		for notify.Sleep(t.Context(), 100*time.Millisecond) {
			conn, err := dialer.DialContext(t.Context(), "tcp", edgeAddress)
			if err != nil {
				continue
			}
			stop := context.AfterFunc(t.Context(), func() { conn.Close() })
			fmt.Fprint(conn, "GET /function/chat/ HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			if response, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil && response.StatusCode == 101 {
				_, _ = io.CopyN(io.Discard, conn, 1) // until the close frame, or the end
			}
			stop()
			conn.Close()
		}
	})
	for _, want := range []struct{ command, text string }{
		{"doctor", "The client at " + clientAddress + " woke it"},
		{"explain chat", "The client at " + clientAddress + " woke it"},
		{"explain chat", clientAddress + " (1 connection"},
	} {
		c.Eventually(2*time.Minute, want.command+" names the client", func() error {
			out, _ := runSlimfaas(t, c, strings.Fields(want.command)...)
			if !strings.Contains(strings.Join(strings.Fields(out), " "), want.text) {
				return fmt.Errorf("no %q in:\n%s", want.text, out)
			}
			return nil
		})
	}
}
