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

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Half of the workers disconnect without waiting for the response, so their removal races with their registration.
func TestConcurrentRegistrationsAndDisconnectsLeakNothing(t *testing.T) {
	t.Parallel()
	const workers = 40
	e := newTestEdge(t, testTimeout)
	e.start()
	registered := make(chan *fakeWorker, workers)
	var dialers sync.WaitGroup
	for i := range workers {
		dialers.Go(func() {
			w, err := e.dialWorker(1)
			if err != nil {
				t.Error(err)
				return
			}
			if i%2 == 0 {
				_ = w.ws.Close()
				return
			}
			if err := w.awaitRegistration(e.hub); err != nil {
				t.Error(err)
			}
			registered <- w
		})
	}
	mustFinish(t, "the registrations", &dialers)
	close(registered)
	testkit.Eventually(t, testTimeout, "only the connected workers are registered", func() bool {
		return e.hub.ConnCount() == workers/2 && e.queue.workerCount() == workers/2
	})
	for w := range registered {
		dialers.Go(func() { _ = w.ws.Close() })
	}
	mustFinish(t, "the disconnects", &dialers)
	e.checkAllReleased()
}

func TestShutdownFinishesOpenCallsAndRejectsWaitingOnes(t *testing.T) {
	t.Parallel()
	e := newTestEdge(t, time.Hour)
	stop, stopped := e.start()
	w := e.mustConnectWorker(1)
	open := w.startCall(kindSync, "open")
	request := mustReceive(t, "the request", w.requests)
	waiting := w.startCall(kindSync, "waiting")
	w.awaitSlots(t, 1, 1)

	stop()
	if got := mustReceive(t, "the waiting call", waiting); got.sent || !errors.Is(got.err, errNotAccepted) {
		t.Errorf("waiting call: got %+v, want it rejected and unsent", got)
	}
	w.respond(request, http.StatusOK)
	if got := mustReceive(t, "the open call", open); got.err != nil || got.body != "open" {
		t.Errorf("open call: got %+v, want its response", got)
	}
	mustReceive(t, "the end of the connection", w.requests)
	if !websocket.IsCloseError(w.readErr, websocket.CloseGoingAway) {
		t.Errorf("connection ended with %v, want a request to reconnect", w.readErr)
	}
	mustReceive(t, "Run to return", stopped)
	e.checkAllReleased()
}

// The result of an async call may still arrive over the worker's next connection, so the call must not fail.
func TestDrainTimeoutAcceptsAsyncCallsAndFailsSyncCalls(t *testing.T) {
	t.Parallel()
	e := newTestEdge(t, time.Millisecond)
	stop, stopped := e.start()
	w := e.mustConnectWorker(2)
	asyncCall, syncCall := w.startCall(kindAsync, "a"), w.startCall(kindSync, "s")
	mustReceive(t, "the first request", w.requests)
	mustReceive(t, "the second request", w.requests)

	stop()
	if got := mustReceive(t, "the async call", asyncCall); got.status != http.StatusAccepted {
		t.Errorf("async call: got %+v, want status 202", got)
	}
	if got := mustReceive(t, "the sync call", syncCall); !errors.Is(got.err, errDisconnected) {
		t.Errorf("sync call: got %+v, want %v", got, errDisconnected)
	}
	mustReceive(t, "Run to return", stopped)
	e.checkAllReleased()
}

// This test mixes all operations that take the locks of a connection and the hub. It is most useful with -race.
func TestEveryCallEndsDuringDisconnectsAndShutdown(t *testing.T) {
	t.Parallel()
	const workers, callersPerWorker, responsesBeforeClose = 4, 6, 20
	e := newTestEdge(t, time.Hour)
	stop, stopped := e.start()
	var all []*fakeWorker
	var traffic, warmUp sync.WaitGroup
	for range workers {
		w := e.mustConnectWorker(2)
		all = append(all, w)
		traffic.Go(w.respondToAll)
		warmUp.Add(1)
		var responses atomic.Int32
		for caller := range callersPerWorker {
			kind := []callKind{kindSync, kindAsync, kindEvent}[caller%3]
			traffic.Go(func() {
				for n := 0; w.conn.ctx.Err() == nil; n++ {
					path := strconv.Itoa(caller) + "-" + strconv.Itoa(n)
					got := runCall(w.conn.newCall(), kind, path)
					switch {
					case errors.Is(got.err, errNotAccepted):
						// Rejection is immediate, so wait for a change instead of spinning.
						select {
						case <-w.conn.nextStateChange():
						case <-w.conn.ctx.Done():
						}
					case errors.Is(got.err, errDisconnected):
					case got.err != nil, kind == kindSync && got.body != path:
						t.Errorf("call %s: got %+v", path, got)
						return
					case kind != kindEvent && responses.Add(1) == responsesBeforeClose:
						warmUp.Done()
					case n%5 == 0:
						w.conn.setUnresponsive(true)
						w.conn.setUnresponsive(false)
					}
				}
			})
		}
	}
	mustFinish(t, "responses from every worker", &warmUp)

	traffic.Go(func() { _ = all[0].ws.Close() })
	traffic.Go(func() { all[1].conn.close(websocket.CloseGoingAway, "closed by the test") })
	traffic.Go(all[2].conn.startDrain)
	stop()
	mustFinish(t, "all calls to end", &traffic)
	mustReceive(t, "Run to return", stopped)
	for _, w := range all {
		w.awaitSlots(t, 0, 0)
	}
	e.checkAllReleased()
}
