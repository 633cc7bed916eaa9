package worker

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
)

// Edges of the previous release do not mark events as public, so an unmarked event must be treated as
// private. An external worker (one that is not authorized for its function name) must not receive it.
func TestUnmarkedEventIsWithheldFromExternalWorker(t *testing.T) {
	// The connection needs no WebSocket or socket, because nothing may be written to it.
	workerCall := newConn(NewHub(Options{}), nil, nil, Identity{AllowExternal: true}, 1<<20).newCall()
	defer workerCall.Close()
	_, err := workerCall.Send(upstream.RequestHeader{
		Method: "POST",
		Target: "/",
		YieldFields: func(yield func(name, value string)) {
			yield(storedrequest.HeaderEvent, "paid")
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	response, err := workerCall.ReadResponse(nil)
	if err != nil {
		t.Fatalf("ReadResponse(): %v", err)
	}
	if response.StatusCode != storedrequest.StatusEventWithheld {
		t.Errorf("status of ReadResponse() = %d, want %d (withheld)", response.StatusCode, storedrequest.StatusEventWithheld)
	}
	if workerCall.requestStarted.Load() {
		t.Error("the event was sent to the external worker, want it withheld")
	}
}
