package worker

import (
	"errors"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// startEdgeWithWorker returns an edge that does not check the health of its workers, and one registered
// worker that handles up to slots calls at a time.
func startEdgeWithWorker(t *testing.T, slots int) (*testEdge, *fakeWorker) {
	t.Helper()
	edge := newTestEdge(t, testTimeout)
	edge.startWithoutMonitor()
	return edge, edge.mustConnectWorker(slots)
}

func TestConcurrentCallsShareSlotsAndGetTheirOwnResponse(t *testing.T) {
	t.Parallel()
	const slots, calls = 3, 18
	_, worker := startEdgeWithWorker(t, slots)
	// Each call's path is the status that it expects.
	results := map[int]<-chan callResult{}
	for i := range calls {
		status := 400 + i
		results[status] = worker.startCall([]callKind{kindSync, kindAsync}[i%2], strconv.Itoa(status))
	}
	for remaining := calls; remaining > 0; remaining -= slots {
		worker.awaitCallCounts(t, slots, remaining-slots)
		var batch []workerRequest
		for range slots {
			batch = append(batch, mustReceive(t, "a request", worker.requests))
		}
		if extra := len(worker.requests); extra > 0 {
			t.Fatalf("the worker got %d requests beyond its %d slots", extra, slots)
		}
		var handlers sync.WaitGroup
		for _, request := range batch {
			status, _ := strconv.Atoi(request.path)
			handlers.Go(func() { worker.respond(request, status) })
		}
		mustFinish(t, "the handlers", &handlers)
	}
	for status, result := range results {
		if got := mustReceive(t, "a response", result); got.err != nil || got.status != status {
			t.Errorf("got %+v, want status %d", got, status)
		}
	}
	worker.awaitCallCounts(t, 0, 0)
}

func TestWaitingCallsGetSlotsInOrder(t *testing.T) {
	t.Parallel()
	const calls = 4
	_, worker := startEdgeWithWorker(t, 1)
	for i := range calls {
		worker.startCall(kindSync, strconv.Itoa(i))
		worker.awaitCallCounts(t, 1, i)
	}
	for i := range calls {
		request := mustReceive(t, "a request", worker.requests)
		if request.path != strconv.Itoa(i) {
			t.Errorf("request %d is for call %s", i, request.path)
		}
		worker.respond(request, http.StatusOK)
	}
	worker.awaitCallCounts(t, 0, 0)
}

func TestDuplicateResultCompletesCallOnceAndFreesOneSlot(t *testing.T) {
	t.Parallel()
	edge, worker := startEdgeWithWorker(t, 1)
	first := worker.startCall(kindAsync, "first")
	request := mustReceive(t, "the request", worker.requests)
	worker.startCall(kindAsync, "second")
	worker.startCall(kindAsync, "third")
	worker.awaitCallCounts(t, 1, 2)

	worker.respond(request, http.StatusOK)
	worker.respond(request, http.StatusInternalServerError)
	if got := mustReceive(t, "the response", first); got.status != http.StatusOK {
		t.Errorf("got %+v, want the first result", got)
	}
	// No attempt waits for the second result, so the edge forwards it to the queue.
	if got := mustReceive(t, "the duplicate", edge.queue.results); got.GetStatus() != http.StatusInternalServerError {
		t.Errorf("the queue got %v, want the second result", got)
	}
	worker.awaitCallCounts(t, 1, 1)
}

// A result must reach either the attempt or the queue, but never both, when it races with the end of the attempt.
func TestResultRacingWithAbortIsDeliveredExactlyOnce(t *testing.T) {
	t.Parallel()
	const rounds = 100
	edge, worker := startEdgeWithWorker(t, 1)
	abortedCount := 0
	for range rounds {
		ca, result := worker.conn.newCall(), make(chan callResult, 1)
		go func() { result <- runCall(ca, kindAsync, "a") }()
		request := mustReceive(t, "the request", worker.requests)
		var racers sync.WaitGroup
		racers.Go(func() { worker.respond(request, http.StatusOK) })
		racers.Go(func() { _ = ca.Close() })
		mustFinish(t, "the result and the abort", &racers)
		switch got := mustReceive(t, "the end of the call", result); {
		case errors.Is(got.err, errAborted):
			abortedCount++
		case got.status != http.StatusOK:
			t.Fatalf("got %+v, want status 200 or %v", got, errAborted)
		}
	}
	worker.awaitCallCounts(t, 0, 0)
	_ = worker.ws.Close()
	edge.awaitNoLeaks() // also waits for the results in flight
	if got := len(edge.queue.results); got != abortedCount {
		t.Errorf("the queue got %d results for %d aborted attempts", got, abortedCount)
	}
}

// A call may be aborted before it is enqueued, while it waits, or just as it gets a slot.
func TestAbortedCallsDoNotLeakSlots(t *testing.T) {
	t.Parallel()
	const slots = 2
	_, worker := startEdgeWithWorker(t, slots)
	go worker.respondToAll()
	var callers sync.WaitGroup
	var previousCall atomic.Pointer[call]
	for range 8 {
		callers.Go(func() {
			for n := range 50 {
				ca := worker.conn.newCall()
				if other := previousCall.Swap(ca); other != nil && n%2 == 0 {
					_ = other.Close()
				}
				if got := runCall(ca, kindSync, "a"); got.err != nil && !errors.Is(got.err, errAborted) {
					t.Errorf("got %+v, want a response or %v", got, errAborted)
				}
			}
		})
	}
	mustFinish(t, "the calls", &callers)
	worker.awaitCallCounts(t, 0, 0)
}

// The worker's handler may still be running after an abort, so its concurrency slot must not go to another
// call yet.
func TestAbortedCallKeepsSlotUntilWorkerResponds(t *testing.T) {
	t.Parallel()
	_, worker := startEdgeWithWorker(t, 1)
	ca := worker.conn.newCall()
	go runCall(ca, kindSync, "aborted")
	request := mustReceive(t, "the request", worker.requests)
	next := worker.startCall(kindSync, "next")
	worker.awaitCallCounts(t, 1, 1)

	_ = ca.Close()
	if worker.conn.findCall(request.id, kindSync) != ca {
		t.Error("the aborted call lost its slot while the handler was running")
	}
	worker.respond(request, http.StatusOK)
	worker.respond(mustReceive(t, "the next request", worker.requests), http.StatusOK)
	if got := mustReceive(t, "the next call", next); got.body != "next" {
		t.Errorf("next call: got %+v, want its own response", got)
	}
	worker.awaitCallCounts(t, 0, 0)
}

func TestDisconnectFailsOpenCallsAndRejectsWaitingOnes(t *testing.T) {
	t.Parallel()
	edge, worker := startEdgeWithWorker(t, 2)
	openCalls := []<-chan callResult{worker.startCall(kindSync, "s"), worker.startCall(kindAsync, "a")}
	mustReceive(t, "the first request", worker.requests)
	mustReceive(t, "the second request", worker.requests)
	waitingCalls := []<-chan callResult{worker.startCall(kindSync, "s"), worker.startCall(kindAsync, "a")}
	worker.awaitCallCounts(t, 2, 2)

	_ = worker.ws.Close()
	for _, result := range openCalls {
		if got := mustReceive(t, "an open call", result); !got.sent || !errors.Is(got.err, errDisconnected) {
			t.Errorf("open call: got %+v, want %v", got, errDisconnected)
		}
	}
	// An unsent call can safely go to another replica.
	for _, result := range append(waitingCalls, worker.startCall(kindEvent, "late")) {
		if got := mustReceive(t, "a waiting call", result); got.sent || !errors.Is(got.err, errWorkerNotAccepting) {
			t.Errorf("waiting call: got %+v, want it rejected and unsent", got)
		}
	}
	worker.awaitCallCounts(t, 0, 0)
	edge.awaitNoLeaks()
}

// An event may wait in the backlog long after its publisher's buffer has gone to another request.
func TestEventDoesNotKeepTheBufferOfItsBody(t *testing.T) {
	t.Parallel()
	_, worker := startEdgeWithWorker(t, 1)
	for i := range 20 {
		want := "event " + strconv.Itoa(i)
		buffer, ca := []byte(want), worker.conn.newCall()
		_, err := ca.Send(upstream.RequestHeader{
			Method:        http.MethodPost,
			YieldFields:   headerFieldsForKind(kindEvent),
			ContentLength: int64(len(buffer)),
			Body:          buffer,
		})
		if err != nil {
			t.Fatal(err)
		}
		clear(buffer)
		if got := mustReceive(t, "the event", worker.requests).body; got != want {
			t.Errorf("the worker got the body %q, want %q", got, want)
		}
		_ = ca.Close()
	}
}

func TestUnresponsiveWorkerGetsOnlyEventsUntilItRecovers(t *testing.T) {
	t.Parallel()
	edge, worker := startEdgeWithWorker(t, 1)
	openCall := worker.startCall(kindSync, "open")
	request := mustReceive(t, "the request", worker.requests)
	waitingCall := worker.startCall(kindSync, "waiting")
	worker.awaitCallCounts(t, 1, 1)

	// The second check sends a ping, and the third finds it unanswered.
	now := time.Now()
	for _, elapsed := range []time.Duration{0, busyPingInterval, busyPingInterval + unresponsiveTimeout} {
		worker.conn.checkHealth(now.Add(elapsed), testSession)
	}
	if got := mustReceive(t, "the waiting call", waitingCall); got.sent || !errors.Is(got.err, errWorkerNotAccepting) {
		t.Errorf("waiting call: got %+v, want it rejected and unsent", got)
	}
	if got := mustReceive(t, "the event", worker.startCall(kindEvent, "event")); got.status != storedrequest.StatusEventQueued {
		t.Errorf("event: got %+v, want it queued", got)
	}
	if got := mustReceive(t, "the queued event", worker.requests); got.kind != kindEvent {
		t.Errorf("the worker got %+v, want the event", got)
	}
	testkit.Eventually(t, testTimeout, "the queue knows that the worker is unresponsive", func() bool {
		return edge.queue.isUnresponsive(worker.conn.id)
	})

	worker.send(websocket.PongMessage, nil)
	testkit.Eventually(t, testTimeout, "the queue knows that the worker has recovered", func() bool {
		return !edge.queue.isUnresponsive(worker.conn.id)
	})
	worker.respond(request, http.StatusOK)
	go worker.respondToAll()
	for _, result := range []<-chan callResult{openCall, worker.startCall(kindAsync, "new")} {
		if got := mustReceive(t, "a response", result); got.err != nil || got.status != http.StatusOK {
			t.Errorf("after the recovery: got %+v, want status 200", got)
		}
	}
	worker.awaitCallCounts(t, 0, 0)
}
