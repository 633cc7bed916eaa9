package worker

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestRelayedUploadContinuesAfterAcknowledgement(t *testing.T) {
	t.Parallel()
	t.Run("with a length", func(t *testing.T) { checkRelayedUpload(t, 100, 100) })
	t.Run("chunked", func(t *testing.T) { checkRelayedUpload(t, 100, -1) })
}

func checkRelayedUpload(t *testing.T, size int, contentLength int64) {
	edge, worker := startEdgeWithWorker(t, 1)
	body, caller := io.Pipe()
	r := httptest.NewRequest(http.MethodPost, "/"+worker.conn.id, body)
	r.ContentLength = contentLength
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

func TestRelayedUploadThatStallsAfterAcknowledgementFails(t *testing.T) {
	testkit.SkipIfShort(t) // the worker has a real connection, so the stall takes real time
	t.Parallel()
	edge, worker := startEdgeWithWorker(t, 1)
	server := httptest.NewServer(edge.hub.PeerHandler(""))
	defer server.Close()
	c, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprintf(c, "POST /%s HTTP/1.1\r\nHost: e\r\n%s: true\r\nContent-Length: 9\r\n\r\nabc",
		worker.conn.id, headerStreamedBody)
	worker.respond(mustReceive(t, "the request", worker.requests), http.StatusNoContent)
	if got, _ := io.ReadAll(c); strings.Contains(string(got), "HTTP/1.1 204") {
		t.Errorf("the other edge got %q, want no success", got)
	}
}
