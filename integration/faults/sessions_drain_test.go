package faults

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Each session has a response open on edge 0, and sends its other requests to edge 1, where nothing is open.
func TestSessionsStayOnDrainingReplica(t *testing.T) {
	harness.LimitedParallel(t)
	records := harness.NewRecords(t)
	var functions []harness.Function
	for _, name := range []string{"restarted", "shrunk"} {
		functions = append(functions, harness.Function{
			Name:        name,
			Env:         map[string]string{"RECORD_END": "1"},
			Annotations: map[string]string{"SessionAffinity": "header:X-Session", "ReplicasAtStart": "2"},
		})
	}
	stack := cluster.Start(t, cluster.Options{Queues: 1, Edges: 2, Functions: records.FunctionsYAML(functions...)})
	for _, f := range functions {
		t.Run(f.Name, func(t *testing.T) { testSessionsStayDuringDrain(t, stack.With(t), records, f.Name) })
	}
}

func testSessionsStayDuringDrain(t *testing.T, c *cluster.Cluster, records harness.Records, function string) {
	client := http.Client{Transport: cluster.Client.Transport} // without a timeout
	send := func(edgeIndex int, query, session, accept string) *http.Response {
		t.Helper()
		request, _ := http.NewRequestWithContext(t.Context(), "GET", c.URL(edgeIndex)+"/function/"+function+"/?"+query, nil)
		request.Header = http.Header{"X-Session": {session}, "Accept": {accept}}
		response, err := client.Do(request)
		harness.Must(t, err)
		t.Cleanup(func() { response.Body.Close() })
		return response
	}
	replicaFor := func(session, accept string) string { return send(1, "", session, accept).Header.Get("X-Replica") }
	const endless = "stream=1000000&every=100"
	sessions := map[string]string{}        // by replica
	earlier := map[string]*http.Response{} // by replica
	c.Eventually(time.Minute, "each replica has a session", func() error {
		header := send(1, "", "", "*/*").Header
		if replica := header.Get("X-Replica"); replica != "" && earlier[replica] == nil {
			sessions[replica] = header.Get("X-Session")
			if send(0, "", sessions[replica], "*/*").Header.Get("X-Replica") != replica {
				return fmt.Errorf("edge 0 does not know yet that replica %s is ready", replica)
			}
			earlier[replica] = send(0, endless, sessions[replica], "*/*")
		}
		if len(earlier) < 2 {
			return fmt.Errorf("%d of 2", len(earlier))
		}
		return nil
	})
	harness.WaitForReadyEverywhere(t, c, function, 2)
	if function == "shrunk" {
		harness.SetScale(t, c, function, 1)
	} else if status, body, err := c.Do(0, http.MethodPost, "/restart/"+function, nil, nil); status != http.StatusOK {
		t.Fatalf("POST /restart/%s = %d %s, %v, want 200", function, status, body, err)
	}

	var victim string
	var admitted *http.Response
	c.Eventually(time.Minute, "the draining replica takes a request, but no event stream", func() error {
		for replica, session := range sessions {
			if got := replicaFor(session, "*/*"); got != replica {
				t.Fatalf("a request of the session on replica %s went to replica %s", replica, got)
			}
			if replicaFor(session, "text/event-stream") != replica {
				victim = replica
				admitted = send(1, endless, session, "*/*")
				return nil
			}
		}
		return fmt.Errorf("no replica of %s is draining", function)
	})
	earlier[victim].Body.Close()
	c.Eventually(time.Minute, "the session ends", func() error {
		if replicaFor(sessions[victim], "*/*") == victim {
			return fmt.Errorf("replica %s still takes requests", victim)
		}
		return nil
	})
	harness.Sleep(3 * time.Second) // longer than a stop may wait for the edges
	if slices.ContainsFunc(records.All(t, function), func(r harness.Record) bool { return r.Phase == "term" }) {
		t.Fatal("the replica was stopped during the request that it had admitted")
	}
	admitted.Body.Close()
	expectStopsWithoutWebSockets(t, c, records, function, 1)
}
