package faults

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

// A replica gets events while a WebSocket delays its stop, and then finishes the last one.
func TestDrainingReplicaGetsEvents(t *testing.T) {
	harness.LimitedParallel(t)
	records := harness.NewRecords(t)
	const timeout = "?timeout=600" // without it, the first event would close the WebSockets
	cases := []struct {
		function    string
		annotations map[string]string
		replicas    int
		beginDrain  func(t *testing.T, c *cluster.Cluster)
	}{
		{"sleep", map[string]string{"TimeoutSecondBeforeSetReplicasMin": "2", "StreamIdleTimeout": "1s"}, 1,
			func(*testing.T, *cluster.Cluster) {}},
		{"restart", map[string]string{"StreamIdleTimeout": "1h"}, 1,
			func(t *testing.T, c *cluster.Cluster) { requestStop(t, c, http.MethodPost, "/restart/restart"+timeout) }},
		{"restart-wake", map[string]string{"StreamIdleTimeout": "1h", "EventsWake": "true"}, 1,
			func(t *testing.T, c *cluster.Cluster) {
				requestStop(t, c, http.MethodPost, "/restart/restart-wake"+timeout)
			}},
		{"shrink", map[string]string{"ReplicasAtStart": "2"}, 2,
			func(t *testing.T, c *cluster.Cluster) { harness.SetScale(t, c, "shrink", 1) }},
	}
	var functions []harness.Function
	for _, c := range cases {
		c.annotations["SubscribeEvents"] = c.function
		functions = append(functions, harness.Function{
			Name:        c.function,
			Annotations: c.annotations,
			Env:         map[string]string{"RECORD_END": "1"},
		})
	}
	stack := cluster.Start(t, cluster.Options{
		Edges:     2,
		Queues:    1,
		Functions: records.FunctionsYAML(functions...),
		Env:       []string{"SCALER_IDLE_DRAIN_TIMEOUT=10m", "SCALER_DRAIN_TIMEOUT=10m"},
	})
	for _, c := range cases {
		t.Run(c.function, func(t *testing.T) {
			t.Parallel()
			stack := stack.With(t)
			sockets := openWebSocketOnEachReplica(t, stack, c.function, c.replicas)
			c.beginDrain(t, stack)
			awaitDrainWaitingFor(stack, c.function, "standing connection")
			nestedCall := ""
			lastWait := "1 event in progress"
			if strings.HasPrefix(c.function, "restart") { // which holds back all other calls
				nestedCall = "&fetch=" + url.QueryEscape(stack.URL(0)+"/function/"+c.function+"/nested")
				lastWait = "the last requests"
			}
			for edge := range 2 {
				harness.Must(t, publishToReplicas(stack, edge, c.function, nestedCall, c.replicas))
			}

			hold := harness.NewHold(t)
			query := hold.Query() + nestedCall
			lastEvent := make(chan error, 1)
			go func() { lastEvent <- publishToReplicas(stack, 1, c.function, query, c.replicas) }()
			hold.WaitForCalls(records, c.function, c.replicas)
			for _, socket := range sockets {
				socket.conn.Close()
			}
			awaitDrainWaitingFor(stack, c.function, lastWait)
			if signals := expectStopsWithoutWebSockets(t, stack, records, c.function, 0); len(signals) > 0 {
				t.Errorf("replica %s got its stop signal during an event", signals[0].Replica)
			}
			hold.Release()
			harness.Must(t, harness.Receive(t, lastEvent))
			expectStopsWithoutWebSockets(t, stack, records, c.function, 1)
		})
	}
}

func awaitDrainWaitingFor(c *cluster.Cluster, function, want string) {
	c.Eventually(time.Minute, "the drain of "+function+" waits for "+want, func() error {
		_, body, err := c.Get(0, "/explain/"+function)
		if err != nil {
			return err
		}
		var e statusview.Explanation
		if json.Unmarshal(body, &e) != nil || !strings.Contains(strings.Join(e.WaitingFor, " "), want) {
			return fmt.Errorf("the explanation is %s", body)
		}
		return nil
	})
}

// publishToReplicas publishes an event, and checks that the report lists a success for that many replicas.
func publishToReplicas(c *cluster.Cluster, edge int, event, query string, want int) error {
	header := http.Header{"Prefer": {"return=representation"}}
	_, body, err := c.Do(edge, http.MethodPost, "/publish-event/"+event+"/?event=1"+query, header, nil)
	if err != nil {
		return err
	}
	var results []callview.EventResult
	if err := json.Unmarshal(body, &results); err != nil {
		return fmt.Errorf("the report %s: %w", body, err)
	}
	successes := 0
	for _, r := range results {
		if r.Status == http.StatusOK {
			successes++
		}
	}
	if successes != want || len(results) != want {
		return fmt.Errorf("the report of edge %d is %s, want %d replicas with the status 200", edge, body, want)
	}
	return nil
}
