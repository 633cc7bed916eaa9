package faults

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// The drain timeout is an hour, so only the silence or --force can end a drain in this test.
func TestDrainsEndWithoutTheirTimeout(t *testing.T) {
	harness.LimitedParallel(t)
	records := harness.NewRecords(t)
	group := map[string]string{"ExclusiveGroup": "gpu0", "ExclusiveMinStay": "1s", "ExclusiveMaxWait": "1h"}
	stack := cluster.Start(t, cluster.Options{
		Edges:  2,
		Queues: 1,
		Env:    []string{"SCALER_IDLE_DRAIN_TIMEOUT=1h", "SCALER_DRAIN_TIMEOUT=1h"},
		Functions: records.FunctionsYAML(
			harness.Function{Name: "restarted"}, harness.Function{Name: "paused"}, harness.Function{Name: "forced"},
			harness.Function{
				Name: "accepted",
				Annotations: map[string]string{
					"Configuration": `{"DefaultAsync": {"HttpTimeout": 4, "TimeoutRetries": [1, 1, 1, 1, 1, 1, 1, 1]}}`,
				},
			},
			harness.Function{Name: "holder", Annotations: group}, harness.Function{Name: "waiter", Annotations: group},
		),
	})
	for function, command := range map[string]string{
		"restarted": "restart restarted", "paused": "pause paused", "holder": "call waiter",
	} {
		t.Run("silent WebSocket/"+function, func(t *testing.T) {
			t.Parallel()
			stack := stack.With(t)
			socket, cli := openSilentWebSocket(t, stack, 1, function), harness.NewCLI(t, stack)
			cli.Run(command, 0, "")
			if got, err := io.ReadAll(socket.conn); string(got) != "\x88\x02\x03\xf4" {
				t.Errorf("the client got %x, %v; want a close frame with the status 1012", got, err)
			}
			cli.Run("explain "+function, 0, "closed 1 silent connection")
		})
	}
	t.Run("callback", func(t *testing.T) {
		t.Parallel()
		testExpiredCallbackNamesTheStop(t, stack.With(t), records)
	})
	t.Run("force", func(t *testing.T) {
		t.Parallel()
		testForcedPauseReportsItsCut(t, stack.With(t), records)
	})
}

func testForcedPauseReportsItsCut(t *testing.T, c *cluster.Cluster, records harness.Records) {
	const advice = "for a pause without waiting; omit --force to wait"
	calls := harness.AsyncClient{T: t, Cluster: c, Records: records, Function: "forced"}
	id := calls.Submit("forced", "long", "&ms=3600000", nil)
	response := make(chan string, 1)
	go func() {
		client := http.Client{Transport: cluster.Client.Transport} // without a timeout
		resp, err := client.Post(c.URL(0)+"/function/forced/?ms=3600000", "text/plain", strings.NewReader("x"))
		if err != nil {
			response <- err.Error()
			return
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		response <- string(body)
	}()
	c.Eventually(time.Minute, "both calls are in progress", func() error {
		if n := len(records.Requests(t, "forced")); n < 2 {
			return fmt.Errorf("%d are", n)
		}
		return nil
	})
	cli := harness.NewCLI(t, c)
	cli.Run("pause forced --force", 0, "omit --force")
	cli.Run("explain forced", 0, "2 requests in progress")
	if body := harness.Receive(t, response); !strings.Contains(body, advice) {
		t.Errorf("the caller got %s", body)
	}
	c.Eventually(time.Minute, "the attempt's error names the cause", func() error {
		if lastError := calls.CallStatus(id).LastError; lastError == nil || !strings.Contains(*lastError, advice) {
			return fmt.Errorf("the call is %+v", calls.CallStatus(id))
		}
		return nil
	})
}

func testExpiredCallbackNamesTheStop(t *testing.T, c *cluster.Cluster, records harness.Records) {
	calls := harness.AsyncClient{T: t, Cluster: c, Records: records, Function: "accepted"}
	cli := harness.NewCLI(t, c)
	id := calls.Submit("accepted", "never", "&status=202", nil)
	restarts := 0
	c.Eventually(time.Minute, "the attempt's error names the cause", func() error {
		status := calls.CallStatus(id)
		if status.LastError != nil && strings.Contains(*status.LastError, "no callback: SlimFaas stopped the replica") {
			return nil
		}
		if attempts := len(records.Requests(t, "accepted")); attempts > restarts { // an attempt may expire before the stop
			restarts = attempts
			cli.Run("restart accepted --timeout 1s", 0, "")
		}
		return fmt.Errorf("the call is %+v", status)
	})
	cli.Run("explain accepted", 0, "awaited their callback")
}
