package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The edges share the delivery of an event with many subscribed replicas, and each replica gets it once. If
// an edge dies midway, at most its own share is delivered twice. At full size there are 1,000 replicas, and
// the time is compared with that of one process that posts to them directly.
func TestChaosEventFanOutOverThreeEdges(t *testing.T) {
	chaos := harness.NewChaos(t)
	replicas, rounds := chaos.ChooseSize(48, 1000), chaos.ChooseSize(3, 7)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{Queues: 1, Edges: 3, Ports: max(200, 2*replicas), Functions: rec.FunctionsYAML(
		harness.Function{
			Name: "crowd", Annotations: map[string]string{"ReplicasMin": fmt.Sprint(replicas), "SubscribeEvents": "all"},
		},
	)})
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
	publish := func(t *testing.T, key string, ms int) (took time.Duration) {
		t.Helper()
		start := time.Now()
		status, body, err := c.Do(0, http.MethodPost, fmt.Sprintf("/publish-event/all/%s?ms=%d", key, ms),
			http.Header{"Prefer": {"return=representation"}}, event)
		took = time.Since(start)
		if err := harness.CheckStatus(status, 200, body, err); err != nil {
			t.Fatal(err)
		}
		var report []eventResult
		if err := json.Unmarshal(body, &report); err != nil || len(report) != replicas {
			t.Fatalf("a report of %d lines: %v", len(report), err)
		}
		for _, r := range report {
			if r.Status != 200 {
				t.Errorf("line %+v", r)
			}
		}
		return took
	}
	calls := func(t *testing.T, key string) map[string]int { // calls by replica
		t.Helper()
		count := map[string]int{}
		for _, record := range rec.Requests(t, "crowd") {
			if strings.HasPrefix(record.URI, "/"+key+"?") {
				count[record.Replica]++
			}
		}
		return count
	}
	c.Eventually(10*time.Second, "the edges know of each other", func() error {
		before, err := harness.SumEdgeMetric(c, `slimfaas_edge_event_shares_total`)
		if err != nil {
			return err
		}
		publish(t, "first", 0)
		after, err := harness.SumEdgeMetric(c, `slimfaas_edge_event_shares_total`)
		if err == nil && after < before+2 {
			err = fmt.Errorf("%.0f shares", after-before)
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
		t.Fatalf("%d addresses", len(addresses))
	}
	direct := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32, IdleConnTimeout: time.Second}}
	var viaEdges, viaDirect []time.Duration
	for round := range rounds {
		key := fmt.Sprintf("round-%d", round)
		viaEdges = append(viaEdges, publish(t, key, 0))
		for replica, n := range calls(t, key) {
			if n != 1 {
				t.Errorf("%s: replica %s was called %d times", key, replica, n)
			}
		}
		if reached := len(calls(t, key)); reached != replicas {
			t.Errorf("%s: %d replicas were called", key, reached)
		}
		viaDirect = append(viaDirect, postAll(t, direct, addresses, event))
	}
	chaos.CheckDuration(t, fmt.Sprintf("event_to_%d_replicas", replicas), testkit.Percentile(viaEdges, 50),
		2*testkit.Percentile(viaDirect, 50))
	t.Logf("one process posts to them directly in %v", testkit.Percentile(viaDirect, 50).Round(time.Millisecond))

	// An edge makes 64 calls at a time, so the killed edge's share takes ms milliseconds, or five times that
	// at full size.
	ms := chaos.ChooseSize(300, 1500)
	died := make(chan struct{})
	go func() {
		defer close(died)
		c.Eventually(10*time.Second, "the event is in flight", func() error {
			if len(calls(t, "killed")) < replicas/2 {
				return harness.ErrConditionNotMet
			}
			return nil
		})
		c.Kill("edge-2")
	}()
	took := publish(t, "killed", ms)
	<-died
	count := calls(t, "killed")
	repeated := 0
	for replica, n := range count {
		if n > 2 {
			t.Errorf("replica %s was called %d times", replica, n)
		}
		if n == 2 {
			repeated++
		}
	}
	t.Logf("an edge died: %d of %d replicas called, %d of them twice, in %v",
		len(count), replicas, repeated, took.Round(time.Millisecond))
	// No repeat means that the edge died too late.
	if len(count) != replicas || repeated > replicas/3+1 || repeated == 0 {
		t.Errorf("%d of %d replicas called, %d of them twice", len(count), replicas, repeated)
	}
}

// postAll posts body to every address, 64 at a time as an edge does, and returns how long that took.
func postAll(t *testing.T, client *http.Client, addresses []string, body []byte) time.Duration {
	t.Helper()
	slots := make(chan struct{}, 64)
	var calls sync.WaitGroup
	start := time.Now()
	for _, address := range slices.Sorted(slices.Values(addresses)) {
		calls.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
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
