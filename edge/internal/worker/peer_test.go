package worker

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestRelayedUploadContinuesAfterAcknowledgement(t *testing.T) {
	t.Parallel()
	edge, worker := startEdgeWithWorker(t, 1)
	const size = 100
	body, caller := io.Pipe()
	r := httptest.NewRequest(http.MethodPost, "/"+worker.conn.id, body)
	r.ContentLength = size
	r.Header.Set(headerStreamedBody, "true")
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer body.Close()
		edge.hub.PeerHandler("").ServeHTTP(httptest.NewRecorder(), r)
	}()
	request := mustReceive(t, "the request", worker.requests)
	ca := worker.conn.findCall(request.id, kindSync)
	worker.respond(request, http.StatusNoContent)
	worker.awaitCallCounts(t, 0, 0)

	for range size {
		_, _ = io.WriteString(caller, "x")
	}
	_ = caller.Close()
	mustReceive(t, "the end of the relayed call", done)
	if !ca.requestComplete.Load() {
		t.Error("the worker got part of the request, want all of it")
	}
}
