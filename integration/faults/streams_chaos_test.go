package faults

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// outage is the time from a kill that can cut attempts until the process is back.
type outage struct{ start, end time.Time }

// TestChaosStreams publishes to three functions and a worker while edges, queue leaders and scalers are killed. One
// function is asleep, one fails every fifth attempt, and one reports its results in callbacks. Each subscriber must
// process every message, of 30,000 in a full run, and may process it twice only where a kill can have cut an attempt.
func TestChaosStreams(t *testing.T) {
	harness.LimitedParallel(t)
	const edgeCount, concurrency = 3, 16
	chaos, rec := harness.NewChaos(t), harness.NewRecords(t)
	retries := `{"DefaultAsync":{"TimeoutRetries":[0` + strings.Repeat(",1", 15) + `]}}`
	annotations := []string{
		"SubscribeStream", "orders", "StreamMaxLength", "1000000", "Configuration", retries,
		"NumberParallelRequest", strconv.Itoa(concurrency), "NumberParallelRequestPerPod", strconv.Itoa(concurrency),
	}
	var flaky, callbacks, worker harness.Subscriber
	sleeper := harness.Function{Name: "sleeper", Annotations: map[string]string{"TimeoutSecondBeforeSetReplicasMin": "1"}}
	for pair := range slices.Chunk(annotations, 2) {
		sleeper.Annotations[pair[0]] = pair[1]
	}
	c := cluster.New(t, cluster.Options{
		Edges:   edgeCount,
		Scalers: 2,
		Functions: rec.FunctionsYAML(
			sleeper, flaky.Function(t, "flaky", annotations...), callbacks.Function(t, "callbacks", annotations...),
		),
	})
	var attempts atomic.Int64
	flaky.Respond = func(harness.Delivery) int {
		if attempts.Add(1)%5 == 0 {
			return http.StatusInternalServerError
		}
		return http.StatusOK
	}
	callbacks.Respond = harness.RespondWithCallback(t, c, "callbacks", edgeCount)
	worker.Respond = func(harness.Delivery) int {
		harness.Sleep(10 * time.Millisecond) // so that kills find attempts to cut
		return http.StatusOK
	}
	c.Run()
	w := harness.WorkerCluster{T: t, Cluster: c}
	w.StartWorker(dialin.Config{
		URL:   w.RoundRobinURLs(0, 1, 2),
		Name:  "worker",
		Async: worker.HandleWorkerCall,
		Configuration: harness.WorkerConfig(retries, `"subscribeStreams":[{"name":"orders"}]`,
			fmt.Sprintf(`"numberParallelRequest":%[1]d,"numberParallelRequestPerPod":%[1]d`, concurrency)),
	})
	orders := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	orders.WaitForSubscribers("sleeper", "flaky", "callbacks", "worker")

	// Each part begins with the sleeper asleep. After a killed edge, scaling to zero takes a minute.
	messageCount, parts, roundsPerPart := chaos.ChooseSize(1000, 30_000), chaos.ChooseSize(1, 2), chaos.ChooseSize(1, 3)
	var outages []outage
	var last uint64
	for range parts {
		c.Eventually(harness.StreamTimeout, "the sleeper sleeps", harness.AsleepCondition(c, "sleeper"))
		load := orders.StartLoad(chaos.ChooseSize(4, 16), edgeCount, 30*time.Millisecond)
		for range roundsPerPart {
			outages = append(outages, killDuringStreamLoad(c, chaos, load, edgeCount)...)
		}
		for load.WaitForMore(100); load.AcceptedCount() < messageCount/parts; {
			load.WaitForMore(100)
		}
		load.Stop()
		first := last + 1
		last = orders.Latest()
		if last < load.LatestAccepted() {
			t.Fatalf("message %d was accepted, but the stream ends at %d", load.LatestAccepted(), last)
		}
		for name, deliveries := range map[string]func() harness.Deliveries{
			"flaky": flaky.Deliveries, "callbacks": callbacks.Deliveries, "worker": worker.Deliveries,
			"sleeper": func() harness.Deliveries { return rec.Deliveries(t, "sleeper") },
		} {
			got := orders.WaitForAcknowledged(name, last)
			if got.Lag+got.FailedCount+got.RetentionGapCount > 0 {
				t.Errorf("%s ends with %+v", name, got)
			}
			all := deliveries()
			all.Processed("orders").ExpectRange(t, name, 1, last)
			checkRepeats(t, name, all.Processed("orders"), outages, concurrency)
			load.CheckContent(name, slices.DeleteFunc(all, func(d harness.Delivery) bool { return d.Sequence < first }))
		}
	}
	c.WaitForAgreement(harness.StreamTimeout)
}

// killDuringStreamLoad kills the leading scaler, an edge and the queue's leader, one after the other.
func killDuringStreamLoad(c *cluster.Cluster, chaos harness.Chaos, load *harness.StreamLoad, edgeCount int) []outage {
	c.Kill(c.ScalerLeader(0))
	load.WaitForMore(100 + chaos.IntN(100))

	edgeIndex, edgeOutage := chaos.IntN(edgeCount), outage{start: time.Now()}
	edge := fmt.Sprint("edge-", edgeIndex)
	oldPID := c.PID(edge)
	c.Kill(edge)
	harness.WaitForEdgeRestart(c, edgeIndex, oldPID)
	edgeOutage.end = time.Now()
	load.WaitForMore(100 + chaos.IntN(100))

	queueOutage := outage{start: time.Now()}
	c.Kill(harness.WaitForHealthyQueue(c, harness.StreamTimeout).GetLeader())
	harness.WaitForHealthyQueue(c, harness.StreamTimeout)
	queueOutage.end = time.Now()
	load.WaitForMore(100 + chaos.IntN(100))
	return []outage{edgeOutage, queueOutage}
}

// checkRepeats checks that a message was processed again only across an outage, and that no more were repeated than
// the outages can have cut.
func checkRepeats(t *testing.T, function string, processed harness.Deliveries, outages []outage, concurrency int) {
	t.Helper()
	previousAt, repeats := map[uint64]time.Time{}, 0
	for _, d := range processed {
		earlier, isRepeat := previousAt[d.Sequence]
		previousAt[d.Sequence] = d.At
		if !isRepeat {
			continue
		}
		repeats++
		if !slices.ContainsFunc(outages, func(o outage) bool { return earlier.Before(o.end) && d.At.After(o.start) }) {
			t.Errorf("%s processed message %d at %v and again at %v, with no kill in between", function, d.Sequence,
				earlier, d.At)
			return
		}
	}
	t.Logf("figure %s: %d messages, %d repeated, %d kills of edges and queue leaders",
		function, len(previousAt), repeats, len(outages))
	if repeats > len(outages)*concurrency {
		t.Errorf("%s repeated %d messages, but %d kills can cut only %d attempts each",
			function, repeats, len(outages), concurrency)
	}
}
