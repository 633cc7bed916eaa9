package faults

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/dialin"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// publishPause is the time between the messages of each publisher that keeps a stream busy.
const publishPause = 10 * time.Millisecond

// isSameSubscription reports whether a and b began at the same point of the same stream. That identifies a
// subscription as long as messages are published between its start and that of its successor.
func isSameSubscription(a, b harness.Subscription) bool {
	return a.Generation == b.Generation && a.StartSequence == b.StartSequence
}

// expectStartAtEnd waits for a subscription other than previous, and checks that it began at the end of the stream.
// earliestEnd is a message that was accepted before the function asked to subscribe.
func expectStartAtEnd(
	s harness.StreamClient, function string, previous harness.Subscription, earliestEnd uint64,
) harness.Subscription {
	s.T.Helper()
	got := s.WaitFor(function, "has a new subscription", func(got harness.Subscription) bool {
		return got.Active && !isSameSubscription(got, previous)
	})
	if latestEnd := s.Latest(); got.StartSequence < earliestEnd || got.StartSequence > latestEnd {
		s.T.Errorf("%s begins after message %d of %s, want after one from %d to %d",
			function, got.StartSequence, s.Stream, earliestEnd, latestEnd)
	}
	return got
}

// expectSameSubscription checks that the function still has the subscription that it had before.
func expectSameSubscription(s harness.StreamClient, function string, before harness.Subscription) {
	s.T.Helper()
	if got := s.Subscription(function); !isSameSubscription(got, before) {
		s.T.Errorf("the subscription of %s to %s was replaced: %+v, earlier %+v", function, s.Stream, got, before)
	}
}

// startStreamWorker starts a worker that subscribes to the given streams.
func startStreamWorker(w harness.WorkerCluster, name string, s *harness.Subscriber, streams ...string) *dialin.Worker {
	w.T.Helper()
	for i, stream := range streams {
		streams[i] = fmt.Sprintf(`{"name":%q}`, stream)
	}
	return w.StartWorker(dialin.Config{
		URL:   w.RoundRobinURLs(0),
		Name:  name,
		Async: s.HandleWorkerCall,
		Configuration: harness.WorkerConfig(`{"DefaultAsync":{"TimeoutRetries":[0,1,1]}}`,
			`"subscribeStreams":[`+strings.Join(streams, ",")+`]`),
	})
}

// TestStreamSubscriptionsUnderLoad changes subscriptions on a running stack while messages are published. New and
// recreated subscriptions must begin at the end of the stream, and a replay exactly at the requested message.
func TestStreamSubscriptionsUnderLoad(t *testing.T) {
	harness.LimitedParallel(t)
	var bystander, replayer harness.Subscriber
	resubscriber := harness.NewDownSubscriber()
	c := cluster.Start(t, cluster.Options{Functions: harness.NewRecords(t).FunctionsYAML(
		bystander.Function(t, "bystander", "SubscribeStream", "orders,refunds"),
		replayer.Function(t, "replayer", "SubscribeStream", "orders"),
		resubscriber.Function(t, "resubscriber", "SubscribeStream", "orders"),
	)})
	orders := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	refunds := harness.StreamClient{T: t, Cluster: c, Stream: "refunds"}
	orders.WaitForSubscribers("bystander", "replayer", "resubscriber")
	refunds.WaitForSubscribers("bystander")
	load, refundLoad := orders.StartLoad(2, 1, publishPause), refunds.StartLoad(1, 1, publishPause)
	load.WaitForMore(50)

	testReplay(orders, load, &replayer)
	testWorkerSubscriptionChanges(orders, refunds, load, refundLoad)

	// The annotation brings a deleted subscription back, without its backlog.
	deleted, acceptedBefore := orders.Subscription("resubscriber"), load.LatestAccepted()
	orders.WaitForStatus(http.MethodDelete, "/functions/resubscriber", http.StatusNoContent)
	renewed := expectStartAtEnd(orders, "resubscriber", deleted, acceptedBefore)
	resubscriber.Down.Store(false)
	load.WaitForMore(50)

	load.Stop()
	last := orders.Latest()
	orders.WaitForAcknowledged("resubscriber", last)
	resubscriber.Deliveries().ExpectRangeOnce(t, "resubscriber", renewed.StartSequence+1, last)
	orders.WaitForAcknowledged("bystander", last)
	bystander.Deliveries().Processed("orders").ExpectRangeOnce(t, "bystander", 1, last)
	load.CheckContent("bystander", bystander.Deliveries().Processed("orders"))
	refundLoad.Stop()
	c.WaitForAgreement(harness.StreamTimeout)
}

// testReplay replays from each kind of position. Exactly the messages from that position on must arrive once more.
func testReplay(orders harness.StreamClient, load *harness.StreamLoad, replayer *harness.Subscriber) {
	var page struct {
		Items []struct {
			ID         string `json:"Id"`
			AppendedAt time.Time
		}
	}
	orders.Read("/messages?limit=50", &page)
	firstAtTime := 30 // several messages may have the same time
	for firstAtTime > 0 && !page.Items[firstAtTime-1].AppendedAt.Before(page.Items[30].AppendedAt) {
		firstAtTime--
	}
	for from, first := range map[string]uint64{
		page.Items[19].ID: 20, page.Items[30].AppendedAt.Format(time.RFC3339Nano): uint64(firstAtTime) + 1, "24h": 1,
	} {
		settled := orders.WaitForAcknowledged("replayer", load.LatestAccepted()).AcknowledgedThrough
		before := replayer.Deliveries().CountBySequence()
		orders.WaitForStatus(http.MethodPost, "/functions/replayer/replay?from="+url.QueryEscape(from), http.StatusOK)
		endAtReplay := orders.Latest()
		load.WaitForMore(20)
		last := load.LatestAccepted()
		orders.WaitForAcknowledged("replayer", last)
		after := replayer.Deliveries().CountBySequence()
		for sequence := uint64(1); sequence <= last; sequence++ {
			got, minCount, maxCount := after[sequence], 1, 1
			switch {
			case sequence < first:
				minCount = before[sequence]
				maxCount = before[sequence]
			case sequence <= settled:
				minCount = before[sequence] + 1
				maxCount = before[sequence] + 1
			case sequence <= endAtReplay: // it may also have arrived just before the replay
				maxCount = 2
			}
			if got < minCount || got > maxCount {
				orders.T.Fatalf("after a replay from %s, which is message %d, message %d has arrived %d times, want %d to %d",
					from, first, sequence, got, minCount, maxCount)
			}
		}
	}
}

// testWorkerSubscriptionChanges lets a worker subscribe, be absent, change to another stream, and change back.
func testWorkerSubscriptionChanges(orders, refunds harness.StreamClient, load, refundLoad *harness.StreamLoad) {
	t, w := orders.T, harness.WorkerCluster{T: orders.T, Cluster: orders.Cluster}
	var received harness.Subscriber
	// receive subscribes the worker to one stream, and checks what it gets before and after an absence.
	receive := func(s harness.StreamClient, load *harness.StreamLoad, old harness.Subscription) harness.Subscription {
		acceptedBefore := load.LatestAccepted()
		worker := startStreamWorker(w, "worker", &received, s.Stream)
		subscription := expectStartAtEnd(s, "worker", old, acceptedBefore)
		load.WaitForMore(20)
		worker.Stop()
		w.WaitForReadyWorkers("worker", harness.Exactly(0))
		load.WaitForMore(20)

		last := load.LatestAccepted()
		worker = startStreamWorker(w, "worker", &received, s.Stream)
		s.WaitForAcknowledged("worker", last)
		expectSameSubscription(s, "worker", subscription)
		worker.Stop()
		w.WaitForReadyWorkers("worker", harness.Exactly(0))
		var upToLast harness.Deliveries
		for _, d := range received.TakeDeliveries().Processed(s.Stream) {
			if d.Sequence <= last {
				upToLast = append(upToLast, d)
			}
		}
		upToLast.ExpectRange(t, "the worker on "+s.Stream, subscription.StartSequence+1, last)
		return subscription
	}
	first := receive(orders, load, harness.Subscription{})
	receive(refunds, refundLoad, harness.Subscription{})
	orders.WaitForStatus(http.MethodGet, "/functions/worker", http.StatusNotFound)
	receive(orders, load, first)
	refunds.WaitForStatus(http.MethodGet, "/functions/worker", http.StatusNotFound)
}

// replaceFunctions replaces the functions in the manifest of a stopped stack.
func replaceFunctions(t *testing.T, c *cluster.Cluster, functions ...harness.Function) {
	t.Helper()
	path := filepath.Join(c.State, "manifest.yaml")
	manifest, err := os.ReadFile(path)
	harness.Must(t, err)
	head, _, _ := strings.Cut(string(manifest), "functions:\n")
	manifest = []byte(head + "functions:\n" + harness.NewRecords(t).FunctionsYAML(functions...))
	harness.Must(t, os.WriteFile(path, manifest, 0o600))
}

// withAnnotations returns a copy of f that has only the given annotations.
func withAnnotations(f harness.Function, annotations map[string]string) harness.Function {
	f.Annotations = annotations
	return f
}

// TestStreamSubscriptionsFollowAnnotations restarts the whole stack with changed annotations, and again with the
// original ones, while messages are published. Only a deliberate removal may end a subscription.
func TestStreamSubscriptionsFollowAnnotations(t *testing.T) {
	harness.LimitedParallel(t)
	subscribers, functions := map[string]*harness.Subscriber{}, map[string]harness.Function{}
	survivors := []string{"unchanged", "absent", "misspelled", "invalid"}
	var original []harness.Function
	for _, name := range append([]string{"removed", "moved"}, survivors...) {
		// Being down until the end, each subscriber has a backlog to lose.
		subscribers[name] = harness.NewDownSubscriber()
		functions[name] = subscribers[name].Function(t, name, "SubscribeStream", "orders")
		original = append(original, functions[name])
	}
	var added harness.Subscriber
	addedFunction := added.Function(t, "added", "SubscribeStream", "orders")
	c := cluster.Start(t, cluster.Options{Functions: harness.NewRecords(t).FunctionsYAML(original...)})
	orders := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	refunds := harness.StreamClient{T: t, Cluster: c, Stream: "refunds"}
	initial := map[string]harness.Subscription{}
	for name := range functions {
		initial[name] = orders.Subscription(name)
	}
	load := orders.StartLoad(2, 1, publishPause)
	load.WaitForMore(150)

	c.Stop(syscall.SIGTERM)
	replaceFunctions(t, c, functions["unchanged"], addedFunction,
		withAnnotations(functions["removed"], nil),
		withAnnotations(functions["moved"], map[string]string{"SubscribeStream": "refunds"}),
		withAnnotations(functions["misspelled"], map[string]string{"SubscribeStraem": "orders"}),
		withAnnotations(functions["invalid"], map[string]string{"SubscribeStream": "orders refunds"}),
	)
	acceptedBefore := load.LatestAccepted()
	c.Run()
	addedSubscription := expectStartAtEnd(orders, "added", harness.Subscription{}, acceptedBefore)
	refunds.WaitForSubscribers("moved")
	orders.WaitForStatus(http.MethodGet, "/functions/removed", http.StatusNotFound)
	orders.WaitForStatus(http.MethodGet, "/functions/moved", http.StatusNotFound)
	load.WaitForMore(50)

	c.Stop(syscall.SIGTERM)
	replaceFunctions(t, c, append(original, addedFunction)...)
	acceptedBefore = load.LatestAccepted()
	c.Run()
	first := map[string]uint64{}
	for _, name := range []string{"removed", "moved"} {
		first[name] = expectStartAtEnd(orders, name, initial[name], acceptedBefore).StartSequence + 1
	}
	for _, name := range survivors {
		expectSameSubscription(orders, name, initial[name])
		first[name] = 1
	}
	refunds.WaitForStatus(http.MethodGet, "/functions/moved", http.StatusNotFound)
	for _, subscriber := range subscribers {
		subscriber.Down.Store(false)
	}
	load.WaitForMore(50)

	load.Stop()
	last := orders.Latest()
	for name, subscriber := range subscribers {
		orders.WaitForAcknowledged(name, last)
		subscriber.Deliveries().ExpectRangeOnce(t, name, first[name], last)
		load.CheckContent(name, subscriber.Deliveries())
	}
	orders.WaitForAcknowledged("added", last)
	added.Deliveries().ExpectRange(t, "added", addedSubscription.StartSequence+1, last)
	c.WaitForAgreement(harness.StreamTimeout)
}

// TestStreamSubscriptionEndsAfterLongAbsence keeps the stack stopped for longer than QUEUE_ORPHAN_DEAD_AFTER, which
// is not an absence of its functions. Then it removes one function, whose subscription ends after that time and its
// stream's maximum age.
func TestStreamSubscriptionEndsAfterLongAbsence(t *testing.T) {
	harness.LimitedParallel(t)
	const orphanAfter = 4 * time.Second
	const maxAge = "2s" // of the stream "brief"
	present := harness.NewDownSubscriber()
	presentFunction := present.Function(t, "present", "SubscribeStream", "orders")
	misspelled := harness.NewDownSubscriber().Function(t, "misspelled", "SubscribeStream", "orders")
	briefFunction := harness.NewDownSubscriber().Function(t, "reader", "SubscribeStream", "brief", "StreamMaxAge", maxAge)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Env:    []string{"QUEUE_ORPHAN_DEAD_AFTER=" + orphanAfter.String()},
		Functions: harness.NewRecords(t).FunctionsYAML(presentFunction, misspelled,
			harness.NewDownSubscriber().Function(t, "absent", "SubscribeStream", "orders,brief", "StreamMaxAge", maxAge),
			briefFunction),
	})
	orders := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	brief := harness.StreamClient{T: t, Cluster: c, Stream: "brief"}
	orders.WaitForSubscribers("present", "misspelled", "absent")
	brief.WaitForSubscribers("absent", "reader")
	absentBefore := orders.Subscription("absent")
	presentBefore, misspelledBefore := orders.Subscription("present"), orders.Subscription("misspelled")
	orders.PublishMany(150, 10)

	c.Stop(syscall.SIGTERM)
	harness.Sleep(orphanAfter)
	replaceFunctions(t, c, presentFunction, briefFunction,
		withAnnotations(misspelled, map[string]string{"SubscribeStraem": "orders"}))
	restartedAt := time.Now()
	c.Run()
	brief.WaitForStatus(http.MethodGet, "/functions/absent", http.StatusNotFound)
	if absentFor := time.Since(restartedAt); absentFor < orphanAfter {
		t.Errorf("the subscription ended after an absence of only %v", absentFor)
	}
	expectSameSubscription(orders, "present", presentBefore)
	expectSameSubscription(orders, "misspelled", misspelledBefore)
	expectSameSubscription(orders, "absent", absentBefore) // this stream keeps messages for 7 days
	present.Down.Store(false)
	orders.WaitForAcknowledged("present", 150)
	present.Deliveries().ExpectRangeOnce(t, "present", 1, 150)
}
