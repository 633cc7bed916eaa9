package e2e

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestCommandsShowPorts checks what ls, explain and doctor say about an open port, and about each kind of port
// that is refused.
func TestCommandsShowPorts(t *testing.T) {
	parallelAfterSharedCluster(t)
	open := cluster.ReservePortRange(t, 4)
	taken, reserved, outside := open+1, open+2, open+3
	otherProgram, err := net.Listen("tcp", fmt.Sprint(":", taken))
	harness.Must(t, err)
	defer otherProgram.Close()
	listening := func(name string, port int) harness.Function {
		return harness.Function{Name: name, Annotations: map[string]string{"Listen": fmt.Sprint(port)}}
	}
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env: []string{
			fmt.Sprintf("EDGE_LISTEN_PORTS=%d-%d", open, reserved), fmt.Sprint("SCALER_SERVICE_PORTS=", reserved),
		},
		Functions: harness.NewRecords(t).FunctionsYAML(
			harness.Function{
				Name: "db",
				Annotations: map[string]string{
					"Listen": fmt.Sprint(open, "/tcp"), "TcpAllowFrom": "10.0.0.0/8",
				},
			},
			listening("taken", taken), listening("reserved", reserved), listening("outside", outside),
		),
	})
	c.Eventually(30*time.Second, "the port is open", func() error {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", open))
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err
	})
	for _, step := range []struct{ command, want string }{
		{"ls db", fmt.Sprintf("%d/tcp (exposed), 1 connection\n", open)},
		{"explain db", fmt.Sprintf("%d/tcp; admits internal callers and 10.0.0.0/8\n", open)},
		{"explain db", "TCP connections:"},
		{"explain taken", "another process is using the port"},
		{"explain reserved", "SCALER_SERVICE_PORTS reserves"},
		{"explain outside", "EDGE_LISTEN_PORTS"},
		{"ls outside", "EDGE_LISTEN_PORTS"},
		{"doctor", fmt.Sprintf("1 of 1 exposed: %d/tcp of db to 10.0.0.0/8", open)},
		{"doctor", "another process is using the port"},
	} {
		c.Eventually(30*time.Second, step.command+" says "+step.want, func() error {
			out, _ := harness.RunEdgeClient(t, c.URL(0), "", strings.Fields(step.command)...) // doctor exits with 1
			if !strings.Contains(out, step.want) {
				return fmt.Errorf("it printed:\n%s", out)
			}
			return nil
		})
	}
	for _, name := range []string{"taken", "reserved", "outside"} { // their other addresses work
		status, body, err := c.Get(0, "/function/"+name+"/")
		harness.Must(t, harness.CheckStatus(status, http.StatusOK, body, err))
	}
}
