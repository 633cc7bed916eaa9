package upgrade

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// messageLoad publishes to a stream during an upgrade. Its subscribers are a function, a worker, and a function that is
// paused throughout. Programs announce to each other that they support these features, so a release that stops
// announcing one would have its pauses refused and its messages held back.
type messageLoad struct {
	t                *testing.T
	awake, connected harness.Subscriber
	records          harness.Records // of the paused function

	c          *cluster.Cluster
	orders     harness.StreamClient
	publishers *harness.StreamLoad
}

func (l *messageLoad) functions() []harness.Function {
	return []harness.Function{
		l.awake.Function(l.t, "subscriber", "SubscribeStream", "orders"),
		{Name: "paused", Annotations: map[string]string{"SubscribeStream": "orders"}},
		{Name: "switched"},
	}
}

func (l *messageLoad) start(c *cluster.Cluster) {
	l.c = c
	workers := harness.WorkerCluster{T: l.t, Cluster: c}
	workers.StartWorker(dialin.Config{
		URL:           workers.RoundRobinURLs(0, 1),
		Name:          "worker",
		Pause:         200 * time.Millisecond,
		Async:         l.connected.HandleWorkerCall,
		Configuration: `{"subscribeStreams":[{"name":"orders"}]}`,
	})
	l.orders = harness.StreamClient{T: l.t, Cluster: c, Stream: "orders"}
	l.orders.WaitForSubscribers("subscriber", "paused", "worker")
	l.awaitNoContent(0, http.MethodPut, "/pause/paused")
	// The queue may learn of the pause later, and delivers for as long as there is a replica.
	c.Eventually(30*time.Second, "the paused function has stopped", func() error {
		_, body, err := c.Get(0, "/explain/paused")
		if err == nil && !bytes.Contains(body, []byte(`"Wanted":0,"Ready":0,"Starting":0,"Draining":0`)) {
			err = fmt.Errorf("explanation = %s", body)
		}
		return err
	})
	harness.WaitForReadyEverywhere(l.t, c, "paused", 0)
	l.publishers = l.orders.StartLoad(2, 2, 100*time.Millisecond)
}

// checkProgress checks that the current mix of programs delivers new messages, and accepts a pause at each edge.
func (l *messageLoad) checkProgress() {
	l.t.Helper()
	l.publishers.WaitForMore(5)
	latest := l.publishers.LatestAccepted()
	l.orders.WaitForAcknowledged("subscriber", latest)
	l.orders.WaitForAcknowledged("worker", latest)
	for edge := range 2 {
		l.awaitNoContent(edge, http.MethodPut, "/pause/switched")
		l.awaitNoContent(edge, http.MethodDelete, "/pause/switched")
	}
}

// stopAndVerify checks that the pause has held, and that each subscriber gets every message.
func (l *messageLoad) stopAndVerify() {
	l.t.Helper()
	l.publishers.Stop()
	if got := len(l.records.Deliveries(l.t, "paused")); got > 0 {
		l.t.Errorf("the paused function got %d messages, want none", got)
	}
	l.awaitNoContent(0, http.MethodDelete, "/pause/paused")
	latest := l.orders.Latest()
	for name, deliveries := range map[string]func() harness.Deliveries{
		"subscriber": l.awake.Deliveries,
		"paused":     func() harness.Deliveries { return l.records.Deliveries(l.t, "paused") },
		"worker":     l.connected.Deliveries,
	} {
		l.orders.WaitForAcknowledged(name, latest)
		deliveries().Processed("orders").ExpectRange(l.t, name, 1, latest)
		l.publishers.CheckContent(name, deliveries())
	}
	l.t.Logf("%d messages reached all three subscribers", latest)
}

func (l *messageLoad) awaitNoContent(edge int, method, path string) {
	l.t.Helper()
	l.c.Eventually(30*time.Second, method+" "+path+" succeeds", func() error {
		status, body, err := l.c.Do(edge, method, path, nil, nil)
		return harness.CheckStatus(status, http.StatusNoContent, body, err)
	})
}
