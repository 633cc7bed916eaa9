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

	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Half of the workers disconnect without waiting for the response, so their removal races with their registration.
func TestConcurrentRegistrationsAndDisconnectsLeakNothing(t *testing.T) {
	t.Parallel()
	const workers = 40
	edge := newTestEdge(t, testTimeout)
	edge.start()
	registered := make(chan *fakeWorker, workers)
	var dialers sync.WaitGroup
	for i := range workers {
		dialers.Go(func() {
			worker, err := edge.dialWorker(1)
			if err != nil {
				t.Error(err)
				return
			}
			if i%2 == 0 {
				_ = worker.ws.Close()
				return
			}
			if err := worker.awaitRegistration(edge.hub); err != nil {
				t.Error(err)
			}
			registered <- worker
		})
	}
	mustFinish(t, "the registrations", &dialers)
	close(registered)
	testkit.Eventually(t, testTimeout, "only the connected workers are registered", func() bool {
		return edge.hub.ConnCount() == workers/2 && edge.queue.workerCount() == workers/2
	})
	for worker := range registered {
		dialers.Go(func() { _ = worker.ws.Close() })
	}
	mustFinish(t, "the disconnects", &dialers)
	edge.awaitNoLeaks()
}

func TestShutdownFinishesOpenCallsAndRejectsWaitingOnes(t *testing.T) {
	t.Parallel()
	edge := newTestEdge(t, time.Hour)
	stop, stopped := edge.start()
	worker := edge.mustConnectWorker(1)
	openCall := worker.startCall(kindSync, "open")
	request := mustReceive(t, "the request", worker.requests)
	waitingCall := worker.startCall(kindSync, "waiting")
	worker.awaitCallCounts(t, 1, 1)

	stop()
	if got := mustReceive(t, "the waiting call", waitingCall); got.sent || !errors.Is(got.err, errWorkerNotAccepting) {
		t.Errorf("waiting call: got %+v, want it rejected and unsent", got)
	}
	worker.respond(request, http.StatusOK)
	if got := mustReceive(t, "the open call", openCall); got.err != nil || got.body != "open" {
		t.Errorf("open call: got %+v, want its response", got)
	}
	mustReceive(t, "the end of the connection", worker.requests)
	if !websocket.IsCloseError(worker.readErr, websocket.CloseGoingAway) {
		t.Errorf("connection ended with %v, want a request to reconnect", worker.readErr)
	}
	mustReceive(t, "Run to return", stopped)
	edge.awaitNoLeaks()
}

func TestShutdownDeliversEventsWhileCallsAreOpen(t *testing.T) {
	t.Parallel()
	edge := newTestEdge(t, testTimeout)
	stop, stopped := edge.start()
	worker := edge.mustConnectWorker(1)
	worker.startCall(kindAsync, "open")
	request := mustReceive(t, "the request", worker.requests)

	stop()
	mustReceive(t, "the rejection of a new call", worker.startCall(kindSync, "new"))
	if got := mustReceive(t, "the event", worker.startCall(kindEvent, "news")); got.status != storedrequest.StatusEventSent {
		t.Errorf("status of the event = %d (%v), want %d", got.status, got.err, storedrequest.StatusEventSent)
	} else {
		testkit.Eventually(t, testTimeout, "the worker is registered for events only", func() bool {
			return edge.queue.isUnresponsive(worker.conn.id)
		})
	}

	worker.conn.startDrain() // as after the revocation of its key
	got := mustReceive(t, "the second event", worker.startCall(kindEvent, "secret"))
	if !errors.Is(got.err, errWorkerNotAccepting) {
		t.Errorf("error of an event after the loss of permissions = %v, want %v", got.err, errWorkerNotAccepting)
	}
	worker.respond(request, http.StatusOK)
	mustReceive(t, "Run to return", stopped)
	edge.awaitNoLeaks()
}

// The result of an async call may still arrive over the worker's next connection, so the call must not fail.
func TestDrainTimeoutAcceptsAsyncCallsAndFailsSyncCalls(t *testing.T) {
	t.Parallel()
	edge := newTestEdge(t, time.Millisecond)
	stop, stopped := edge.start()
	worker := edge.mustConnectWorker(2)
	asyncCall, syncCall := worker.startCall(kindAsync, "a"), worker.startCall(kindSync, "s")
	mustReceive(t, "the first request", worker.requests)
	mustReceive(t, "the second request", worker.requests)

	stop()
	if got := mustReceive(t, "the async call", asyncCall); got.status != http.StatusAccepted {
		t.Errorf("async call: got %+v, want status 202", got)
	}
	if got := mustReceive(t, "the sync call", syncCall); !errors.Is(got.err, errDisconnected) {
		t.Errorf("sync call: got %+v, want %v", got, errDisconnected)
	}
	mustReceive(t, "Run to return", stopped)
	edge.awaitNoLeaks()
}

// This test concurrently runs every operation that takes the lock of a connection or of the hub. It is most
// useful with -race.
func TestEveryCallEndsDuringDisconnectsAndShutdown(t *testing.T) {
	t.Parallel()
	const workers, callersPerWorker, responsesBeforeClose = 4, 6, 20
	edge := newTestEdge(t, time.Hour)
	stop, stopped := edge.start()
	var allWorkers []*fakeWorker
	var traffic, allWorkersResponding sync.WaitGroup
	for range workers {
		worker := edge.mustConnectWorker(2)
		allWorkers = append(allWorkers, worker)
		traffic.Go(worker.respondToAll)
		allWorkersResponding.Add(1)
		var responses atomic.Int32
		for caller := range callersPerWorker {
			kind := []callKind{kindSync, kindAsync, kindEvent}[caller%3]
			traffic.Go(func() {
				for n := 0; worker.conn.ctx.Err() == nil; n++ {
					path := strconv.Itoa(caller) + "-" + strconv.Itoa(n)
					got := runCall(worker.conn.newCall(), kind, path)
					switch {
					case errors.Is(got.err, errWorkerNotAccepting):
						// Rejection is immediate, so wait for a change instead of spinning.
						select {
						case <-worker.conn.nextStateChange():
						case <-worker.conn.ctx.Done():
						}
					case errors.Is(got.err, errDisconnected):
					case got.err != nil, kind == kindSync && got.body != path:
						t.Errorf("call %s = %+v, want no error and, for a sync call, its path as the body", path, got)
						return
					case kind != kindEvent && responses.Add(1) == responsesBeforeClose:
						allWorkersResponding.Done()
					case n%5 == 0:
						worker.conn.setUnresponsive(true)
						worker.conn.setUnresponsive(false)
					}
				}
			})
		}
	}
	mustFinish(t, "responses from every worker", &allWorkersResponding)

	traffic.Go(func() { _ = allWorkers[0].ws.Close() })
	traffic.Go(func() { allWorkers[1].conn.close(websocket.CloseGoingAway, "closed by the test") })
	traffic.Go(allWorkers[2].conn.startDrain)
	stop()
	mustFinish(t, "all calls to end", &traffic)
	mustReceive(t, "Run to return", stopped)
	for _, worker := range allWorkers {
		worker.awaitCallCounts(t, 0, 0)
	}
	edge.awaitNoLeaks()
}
