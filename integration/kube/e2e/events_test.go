package e2e

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// TestEventsDoNotWaitForColdStarts publishes over one connection, while the functions of another namespace wake in
// turn. Each of those publishes with its first instruction, which must reach only its own namespace.
func TestEventsDoNotWaitForColdStarts(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	if os.Getenv("E2E_CLUSTER_DIR") == "" {
		t.Skip("needs a second NodePort of the local cluster")
	}
	wakes := 3
	if isFullRun() {
		wakes = 20
	}
	installForJobNamespaces(t)
	manifests := functionManifest("Deployment", "subscriber", "ReplicasMin", "1", "SubscribeEvents", "started")
	for i := range wakes {
		manifests += strings.Replace(functionManifest("Deployment", fmt.Sprint("waking-", i)), "      containers:\n",
			fmt.Sprintf(`      initContainers:
        - name: publish
          image: curlimages/curl
          args: [-fsS, -d, "from-%d.", "http://slimfaas.jobs-system:5000/publish-event/started/events"]
      containers:
`, i), 1)
	}
	applyJobsIn(t, "jobs-dev", manifests)
	applyJobsIn(t, "jobs-prod",
		functionManifest("Deployment", "subscriber", "ReplicasMin", "1", "SubscribeEvents", "started,price"))
	for _, name := range []string{"subscriber.jobs-dev", "subscriber.jobs-prod"} {
		awaitJobResponse(t, "GET /status-function/"+name, "", 200, `"NumberReady":1`)
	}

	var connections atomic.Int32
	publisher := entrance{publicURL(), &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			connections.Add(1)
			return (&net.Dialer{}).DialContext(ctx, network, address)
		},
	}}}
	publish := func() time.Duration {
		startedAt := time.Now()
		status, body, err := publisher.send(t.Context(), http.MethodPost, "/publish-event/price/hello/x")
		if status != http.StatusNoContent {
			t.Fatalf("publishing = %d %s, %v, want 204", status, body, err)
		}
		return time.Since(startedAt)
	}
	publish()
	var durations []time.Duration
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for i := range wakes {
		woken := make(chan error, 1)
		go func() { woken <- getExpecting200(fmt.Sprintf("/function/waking-%d.jobs-dev/hello/x", i)) }()
		for len(woken) == 0 {
			durations = append(durations, publish())
			<-ticker.C
		}
		if err := <-woken; err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("figure %d events during %d wakes, on %d connections: median %v, slowest %v", len(durations), wakes,
		connections.Load(), percentile(durations, 50), slices.Max(durations))
	checkDuration(t, "99th percentile of events during cold starts", percentile(durations, 99), 400*time.Millisecond)

	for namespace, want := range map[string]int{"jobs-dev": 1, "jobs-prod": 0} {
		received := awaitJobResponse(t, "GET /function/subscriber."+namespace+"/events", "", 200, "Total")
		for i := range wakes {
			if got := strings.Count(received, fmt.Sprintf("from-%d.", i)); got != want {
				t.Errorf("the subscriber in %s got the first event of waking-%d %d times, want %d", namespace, i, got, want)
			}
		}
	}
}
