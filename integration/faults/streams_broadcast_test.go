package faults

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestBroadcastAcrossScaleInAndEdgeRestart holds a message in all replicas while one of them is removed, and another
// while its edge is killed.
func TestBroadcastAcrossScaleInAndEdgeRestart(t *testing.T) {
	harness.LimitedParallel(t)
	rec := harness.NewRecords(t)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Edges:  1,
		Functions: rec.FunctionsYAML(harness.Function{Name: "caches", Annotations: map[string]string{
			"SubscribeStream": "Public:news:BroadcastAll", "ReplicasMin": "2", "Scale": `{"ReplicaMax":3}`,
		}}),
	})
	news := harness.StreamClient{T: t, Cluster: c, Stream: "news"}
	news.WaitForSubscribers("caches")
	harness.SetScale(t, c, "caches", 3)
	harness.WaitForReadyEverywhere(t, c, "caches", 3)
	awaitRequests := func(want int) {
		t.Helper()
		c.Eventually(harness.StreamTimeout, fmt.Sprint(want, " requests have begun"), func() error {
			if got := len(rec.Requests(t, "caches")); got != want {
				return fmt.Errorf("%d have", got)
			}
			return nil
		})
	}
	publishAndHold := func() (release func()) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "released")
		status, body, err := c.Do(0, http.MethodPost, "/publish-stream/news?until="+url.QueryEscape(file), nil, nil)
		harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, body, err))
		return func() { harness.Must(t, os.WriteFile(file, nil, 0o600)) }
	}

	const largeSize = 2 << 20 // the edge reads such a body from the queue for each replica
	status, body, err := c.Do(0, http.MethodPost, "/publish-stream/news?hash=1", nil, make([]byte, largeSize))
	harness.Must(t, harness.CheckStatus(status, http.StatusAccepted, body, err))
	news.WaitForAcknowledged("caches", 1)
	requests := rec.Requests(t, "caches")
	for _, r := range requests {
		if got := r.Header.Get("Content-Length"); got != fmt.Sprint(largeSize) || r.Body != requests[0].Body {
			t.Errorf("replica %s got %s bytes (%s), want %d (%s)", r.Replica, got, r.Body, largeSize, requests[0].Body)
		}
	}

	release := publishAndHold()
	awaitRequests(3 + 3)
	harness.SetScale(t, c, "caches", 2)
	harness.WaitForReadyEverywhere(t, c, "caches", 2)
	news.Publish(nil)
	awaitRequests(6 + 2)
	release()
	news.WaitForAcknowledged("caches", 3)
	harness.WaitForReplicas(c, "caches", harness.Exactly(2))
	if interrupted := rec.InterruptedRequests(t, "caches"); len(interrupted) > 0 {
		t.Errorf("requests that the scale-in has cut = %+v, want none", interrupted)
	}

	release = publishAndHold()
	awaitRequests(8 + 2)
	oldPID := c.PID("edge-0")
	c.Kill("edge-0")
	harness.WaitForEdgeRestart(c, 0, oldPID)
	awaitRequests(10 + 2)
	release()
	news.WaitForAcknowledged("caches", 4)
	harness.RestartEdge(c, 0)
	news.Publish(nil)
	news.WaitForAcknowledged("caches", 5)

	deliveries := rec.Deliveries(t, "caches")
	deliveries.ExpectOnReplicas(t, 3, 1, 2)
	deliveries.ExpectOnReplicas(t, 2, 3, 5)
}
