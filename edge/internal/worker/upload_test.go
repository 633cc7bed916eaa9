package worker

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/worker/protocol"
)

// startAcknowledgedUpload returns a call to which the worker has responded before it got any of the body.
func startAcknowledgedUpload(t *testing.T, worker *fakeWorker, size int64) *call {
	t.Helper()
	ca := worker.conn.newCall()
	if _, err := ca.Send(upstream.RequestHeader{Method: http.MethodPost, Target: "/", ContentLength: size}); err != nil {
		t.Fatal(err)
	}
	worker.respond(mustReceive(t, "the request", worker.requests), http.StatusOK)
	worker.awaitCallCounts(t, 0, 0)
	return ca
}

// The Python client keeps what it has received of a body until a frame ends it.
func TestWorkerLearnsThatUploadEndedAfterItsResponse(t *testing.T) {
	t.Parallel()
	_, worker := startEdgeWithWorker(t, 1)
	_ = startAcknowledgedUpload(t, worker, 100).Close()
	if got := mustReceive(t, "the end of the body", worker.bodyEnds); got != protocol.Cancel {
		t.Errorf("last frame of the body = %v, want %v", got, protocol.Cancel)
	}
}

func TestDrainWaitsForAcknowledgedUpload(t *testing.T) {
	t.Parallel()
	const body = "the rest"
	_, worker := startEdgeWithWorker(t, 1)
	ca := startAcknowledgedUpload(t, worker, int64(len(body)))
	worker.conn.startDrain()
	if readErr, writeErr := ca.SendBody(strings.NewReader(body), int64(len(body))); readErr != nil || writeErr != nil {
		t.Errorf("SendBody during the drain = %v, %v, want no errors", readErr, writeErr)
	}
	ca.Release(nil)
	if got := mustReceive(t, "the end of the body", worker.bodyEnds); got != protocol.RequestEnd {
		t.Errorf("last frame of the body = %v, want %v", got, protocol.RequestEnd)
	}
	mustReceive(t, "the end of the connection", worker.requests)
}
