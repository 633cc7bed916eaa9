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

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// startEdgeWithWorker returns an edge that does not check the health of its workers, and one registered worker.
func startEdgeWithWorker(t *testing.T, slots int) (*testEdge, *fakeWorker) {
	t.Helper()
	e := newTestEdge(t, testTimeout)
	e.startWithoutMonitor()
	return e, e.mustConnectWorker(slots)
}

func TestConcurrentCallsShareSlotsAndGetTheirOwnResponse(t *testing.T) {
	t.Parallel()
	const slots, calls = 3, 18
	_, w := startEdgeWithWorker(t, slots)
	// Each call's path is the status that it expects.
	results := map[int]<-chan callResult{}
	for i := range calls {
		status := 400 + i
		results[status] = w.startCall([]callKind{kindSync, kindAsync}[i%2], strconv.Itoa(status))
	}
	for remaining := calls; remaining > 0; remaining -= slots {
		w.awaitSlots(t, slots, remaining-slots)
		var batch []workerRequest
		for range slots {
			batch = append(batch, mustReceive(t, "a request", w.requests))
		}
		if extra := len(w.requests); extra > 0 {
			t.Fatalf("the worker got %d requests beyond its %d slots", extra, slots)
		}
		var handlers sync.WaitGroup
		for _, request := range batch {
			status, _ := strconv.Atoi(request.path)
			handlers.Go(func() { w.respond(request, status) })
		}
		mustFinish(t, "the handlers", &handlers)
	}
	for status, result := range results {
		if got := mustReceive(t, "a response", result); got.err != nil || got.status != status {
			t.Errorf("got %+v, want status %d", got, status)
		}
	}
	w.awaitSlots(t, 0, 0)
}

func TestWaitingCallsGetSlotsInOrder(t *testing.T) {
	t.Parallel()
	const calls = 4
	_, w := startEdgeWithWorker(t, 1)
	for i := range calls {
		w.startCall(kindSync, strconv.Itoa(i))
		w.awaitSlots(t, 1, i)
	}
	for i := range calls {
		request := mustReceive(t, "a request", w.requests)
		if request.path != strconv.Itoa(i) {
			t.Errorf("request %d is for call %s", i, request.path)
		}
		w.respond(request, http.StatusOK)
	}
	w.awaitSlots(t, 0, 0)
}

func TestDuplicateResultCompletesCallOnceAndFreesOneSlot(t *testing.T) {
	t.Parallel()
	e, w := startEdgeWithWorker(t, 1)
	first := w.startCall(kindAsync, "first")
	request := mustReceive(t, "the request", w.requests)
	w.startCall(kindAsync, "second")
	w.startCall(kindAsync, "third")
	w.awaitSlots(t, 1, 2)

	w.respond(request, http.StatusOK)
	w.respond(request, http.StatusInternalServerError)
	if got := mustReceive(t, "the response", first); got.status != http.StatusOK {
		t.Errorf("got %+v, want the first result", got)
	}
	// No attempt waits for the duplicate, so the queue gets to decide about it.
	if got := mustReceive(t, "the duplicate", e.queue.results); got.GetStatus() != http.StatusInternalServerError {
		t.Errorf("the queue got %v, want the second result", got)
	}
	w.awaitSlots(t, 1, 1)
}

// A result must reach either the attempt or the queue, but never both, when it races with the end of the attempt.
func TestResultRacingWithAbortIsDeliveredExactlyOnce(t *testing.T) {
	t.Parallel()
	const rounds = 100
	e, w := startEdgeWithWorker(t, 1)
	toQueue := 0
	for range rounds {
		x, result := w.conn.newCall(), make(chan callResult, 1)
		go func() { result <- runCall(x, kindAsync, "a") }()
		request := mustReceive(t, "the request", w.requests)
		var racers sync.WaitGroup
		racers.Go(func() { w.respond(request, http.StatusOK) })
		racers.Go(func() { _ = x.Close() })
		mustFinish(t, "the result and the abort", &racers)
		switch got := mustReceive(t, "the end of the call", result); {
		case errors.Is(got.err, errAborted):
			toQueue++
		case got.status != http.StatusOK:
			t.Fatalf("got %+v, want status 200 or %v", got, errAborted)
		}
	}
	w.awaitSlots(t, 0, 0)
	_ = w.ws.Close()
	e.checkAllReleased() // also waits for the results in flight
	if got := len(e.queue.results); got != toQueue {
		t.Errorf("the queue got %d results for %d aborted attempts", got, toQueue)
	}
}

// A call may be aborted before it is enqueued, while it waits, or just as it gets a slot.
func TestAbortedCallsDoNotLeakSlots(t *testing.T) {
	t.Parallel()
	const slots = 2
	_, w := startEdgeWithWorker(t, slots)
	go w.respondToAll()
	var callers sync.WaitGroup
	var previous atomic.Pointer[call]
	for range 8 {
		callers.Go(func() {
			for n := range 50 {
				x := w.conn.newCall()
				if other := previous.Swap(x); other != nil && n%2 == 0 {
					_ = other.Close()
				}
				if got := runCall(x, kindSync, "a"); got.err != nil && !errors.Is(got.err, errAborted) {
					t.Errorf("got %+v, want a response or %v", got, errAborted)
				}
			}
		})
	}
	mustFinish(t, "the calls", &callers)
	w.awaitSlots(t, 0, 0)
}

// The handler may still be running, so the worker must not get another call in its place.
func TestAbortedCallKeepsSlotUntilWorkerResponds(t *testing.T) {
	t.Parallel()
	_, w := startEdgeWithWorker(t, 1)
	x := w.conn.newCall()
	go runCall(x, kindSync, "aborted")
	request := mustReceive(t, "the request", w.requests)
	next := w.startCall(kindSync, "next")
	w.awaitSlots(t, 1, 1)

	_ = x.Close()
	if w.conn.findCall(request.id, kindSync) != x {
		t.Error("the aborted call lost its slot while the handler was running")
	}
	w.respond(request, http.StatusOK)
	w.respond(mustReceive(t, "the next request", w.requests), http.StatusOK)
	if got := mustReceive(t, "the next call", next); got.body != "next" {
		t.Errorf("next call: got %+v, want its own response", got)
	}
	w.awaitSlots(t, 0, 0)
}

func TestDisconnectFailsOpenCallsAndRejectsWaitingOnes(t *testing.T) {
	t.Parallel()
	e, w := startEdgeWithWorker(t, 2)
	open := []<-chan callResult{w.startCall(kindSync, "s"), w.startCall(kindAsync, "a")}
	mustReceive(t, "the first request", w.requests)
	mustReceive(t, "the second request", w.requests)
	waiting := []<-chan callResult{w.startCall(kindSync, "s"), w.startCall(kindAsync, "a")}
	w.awaitSlots(t, 2, 2)

	_ = w.ws.Close()
	for _, result := range open {
		if got := mustReceive(t, "an open call", result); !got.sent || !errors.Is(got.err, errDisconnected) {
			t.Errorf("open call: got %+v, want %v", got, errDisconnected)
		}
	}
	// An unsent call can safely go to another replica.
	for _, result := range append(waiting, w.startCall(kindEvent, "late")) {
		if got := mustReceive(t, "a waiting call", result); got.sent || !errors.Is(got.err, errNotAccepted) {
			t.Errorf("waiting call: got %+v, want it rejected and unsent", got)
		}
	}
	w.awaitSlots(t, 0, 0)
	e.checkAllReleased()
}

func TestUnresponsiveWorkerGetsOnlyEventsUntilItRecovers(t *testing.T) {
	t.Parallel()
	e, w := startEdgeWithWorker(t, 1)
	open := w.startCall(kindSync, "open")
	request := mustReceive(t, "the request", w.requests)
	waiting := w.startCall(kindSync, "waiting")
	w.awaitSlots(t, 1, 1)

	// The second check sends a ping, and the third finds it unanswered.
	now := time.Now()
	for _, elapsed := range []time.Duration{0, busyPingInterval, busyPingInterval + unresponsiveAfter} {
		w.conn.checkHealth(now.Add(elapsed), testSession)
	}
	if got := mustReceive(t, "the waiting call", waiting); got.sent || !errors.Is(got.err, errNotAccepted) {
		t.Errorf("waiting call: got %+v, want it rejected and unsent", got)
	}
	if got := mustReceive(t, "the event", w.startCall(kindEvent, "event")); got.status != message.StatusEventQueued {
		t.Errorf("event: got %+v, want it queued", got)
	}
	if got := mustReceive(t, "the queued event", w.requests); got.kind != kindEvent {
		t.Errorf("the worker got %+v, want the event", got)
	}
	testkit.Eventually(t, testTimeout, "the queue knows that the worker is unresponsive", func() bool {
		return e.queue.isUnresponsive(w.conn.id)
	})

	w.send(websocket.PongMessage, nil)
	testkit.Eventually(t, testTimeout, "the queue knows that the worker has recovered", func() bool {
		return !e.queue.isUnresponsive(w.conn.id)
	})
	w.respond(request, http.StatusOK)
	go w.respondToAll()
	for _, result := range []<-chan callResult{open, w.startCall(kindAsync, "new")} {
		if got := mustReceive(t, "a response", result); got.err != nil || got.status != http.StatusOK {
			t.Errorf("after the recovery: got %+v, want status 200", got)
		}
	}
	w.awaitSlots(t, 0, 0)
}
