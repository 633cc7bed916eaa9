package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// When an event has many subscribed replicas, the edge that receives it splits them into one share per edge, and each
// replica gets the event once. If an edge dies midway, at most its own share is delivered twice. At full size there are
// 1,000 replicas, and the event may take twice as long as one process that posts to them directly.
func TestChaosEventFanOutOverThreeEdges(t *testing.T) {
	chaos := harness.NewChaos(t)
	replicas, rounds := chaos.ChooseSize(48, 1000), chaos.ChooseSize(3, 7)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Edges:  3,
		Ports:  max(200, 2*replicas),
		Functions: rec.FunctionsYAML(
			harness.Function{
				Name:        "crowd",
				Annotations: map[string]string{"ReplicasMin": fmt.Sprint(replicas), "SubscribeEvents": "all"},
			},
		),
	})
	c.Eventually(5*time.Minute, "all replicas are ready, for every edge", func() error {
		for edge := range 3 {
			status, body, err := c.Get(edge, "/status-function/crowd")
			if err := harness.CheckStatus(status, 200, body, err); err != nil {
				return err
			}
			var s struct{ NumberReady int }
			if err := json.Unmarshal(body, &s); err != nil {
				return err
			}
			if s.NumberReady != replicas {
				return fmt.Errorf("edge-%d: %s", edge, body)
			}
		}
		return nil
	})
	event := bytes.Repeat([]byte("e"), 1<<10)
	publish := func(t *testing.T, key, query string) (elapsed time.Duration) {
		t.Helper()
		start := time.Now()
		status, body, err := c.Do(0, http.MethodPost, "/publish-event/all/"+key+"?"+query,
			http.Header{"Prefer": {"return=representation"}}, event)
		elapsed = time.Since(start)
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Fatal(err)
		}
		var report []eventResult
		if err := json.Unmarshal(body, &report); err != nil || len(report) != replicas {
			t.Fatalf("a report of %d lines: %v", len(report), err)
		}
		for _, r := range report {
			if r.Status != 200 {
				t.Errorf("line of the report = %+v, want the status 200", r)
			}
		}
		return elapsed
	}
	countCallsByReplica := func(t *testing.T, key string) map[string]int { // calls by replica
		t.Helper()
		callsByReplica := map[string]int{}
		for _, record := range rec.Requests(t, "crowd") {
			if strings.HasPrefix(record.URI, "/"+key+"?") {
				callsByReplica[record.Replica]++
			}
		}
		return callsByReplica
	}
	c.Eventually(10*time.Second, "the edges know of each other", func() error {
		sharesBefore, err := harness.SumEdgeMetric(c, `slimfaas_edge_event_shares_total`)
		if err != nil {
			return err
		}
		publish(t, "first", "ms=0")
		sharesAfter, err := harness.SumEdgeMetric(c, `slimfaas_edge_event_shares_total`)
		if err == nil && sharesAfter < sharesBefore+2 {
			err = fmt.Errorf("%.0f shares", sharesAfter-sharesBefore)
		}
		return err
	})

	var addresses []string
	for _, record := range rec.All(t, "crowd") {
		if record.Phase == "listen" {
			addresses = append(addresses, record.URI+"/direct")
		}
	}
	if len(addresses) != replicas {
		t.Fatalf("found %d addresses, want %d", len(addresses), replicas)
	}
	directClient := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32, IdleConnTimeout: time.Second}}
	var durationsViaEdges, directDurations []time.Duration
	for round := range rounds {
		key := fmt.Sprintf("round-%d", round)
		durationsViaEdges = append(durationsViaEdges, publish(t, key, "ms=0"))
		for replica, n := range countCallsByReplica(t, key) {
			if n != 1 {
				t.Errorf("%s: replica %s was called %d times", key, replica, n)
			}
		}
		if reached := len(countCallsByReplica(t, key)); reached != replicas {
			t.Errorf("%s: %d replicas were called", key, reached)
		}
		directDurations = append(directDurations, postAll(t, directClient, addresses, event))
	}
	if chaos.IsFullSize { // with few replicas, noise decides the ratio
		chaos.CheckDuration(t, fmt.Sprintf("event_to_%d_replicas", replicas), testkit.Percentile(durationsViaEdges, 50),
			2*testkit.Percentile(directDurations, 50))
	}
	t.Logf("one process posts to them directly in %v", testkit.Percentile(directDurations, 50).Round(time.Millisecond))

	// The replicas hold their calls until the kill. An edge makes only 64 calls at a time, so at full size the calls
	// take a fixed time instead.
	var elapsed time.Duration
	var callsByReplica map[string]int
	attempt := 0
	c.Eventually(time.Minute, "an edge is killed while it delivers its share", func() (err error) {
		attempt++
		key := fmt.Sprint("killed-", attempt)
		hold := harness.NewHold(t)
		query := hold.Query()
		minCalls := replicas
		if chaos.IsFullSize {
			query = "ms=1500"
			minCalls = replicas / 2
		}
		sharesBefore := countEndedShares(t, c)
		var killer sync.WaitGroup
		killer.Go(func() {
			defer hold.Release()
			c.Eventually(10*time.Second, "the event is in flight", func() error {
				if len(countCallsByReplica(t, key)) < minCalls {
					return harness.ErrConditionNotMet
				}
				return nil
			})
			if countEndedShares(t, c) > sharesBefore {
				err = errors.New("the first edge took back the share of an edge that was slow to respond")
				return
			}
			c.Kill("edge-2")
		})
		elapsed = publish(t, key, query)
		killer.Wait()
		callsByReplica = countCallsByReplica(t, key)
		return err
	})
	replicasCalledTwice := 0
	for replica, n := range callsByReplica {
		if n > 2 {
			t.Errorf("replica %s was called %d times", replica, n)
		}
		if n == 2 {
			replicasCalledTwice++
		}
	}
	t.Logf("an edge died: %d of %d replicas called, %d of them twice, in %v",
		len(callsByReplica), replicas, replicasCalledTwice, elapsed.Round(time.Millisecond))
	// If no replica was called twice, the edge was killed too late for the test to be meaningful.
	if len(callsByReplica) != replicas || replicasCalledTwice > replicas/3+1 || replicasCalledTwice == 0 {
		t.Errorf("%d of %d replicas called, %d of them twice", len(callsByReplica), replicas, replicasCalledTwice)
	}
}

// countEndedShares returns how many of the shares that the first edge offered were completed or taken back.
func countEndedShares(t *testing.T, c *cluster.Cluster) float64 {
	t.Helper()
	count, err := harness.SumEdgeMetric(c, "slimfaas_edge_event_shares_total")
	harness.Must(t, err)
	return count
}

// postAll posts body to every address, 64 at a time as an edge does, and returns how long that took.
func postAll(t *testing.T, client *http.Client, addresses []string, body []byte) time.Duration {
	t.Helper()
	semaphore := make(chan struct{}, 64)
	var calls sync.WaitGroup
	start := time.Now()
	for _, address := range slices.Sorted(slices.Values(addresses)) {
		calls.Go(func() {
			semaphore <- struct{}{}
			defer func() { <-semaphore }()
			res, err := client.Post(address, "text/plain", bytes.NewReader(body))
			if err != nil {
				t.Errorf("posting: %v", err)
				return
			}
			_, _ = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
		})
	}
	calls.Wait()
	return time.Since(start)
}
