package worker

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
)

// Edges of the previous release do not mark events as public, so an unmarked event must be treated as
// private. A worker that was admitted without permission for its name (an external worker) must not get it.
func TestUnmarkedEventIsWithheldFromExternalWorker(t *testing.T) {
	ca := newConn(NewHub(Options{}), nil, nil, Identity{AllowExternal: true}, 1<<20).newCall()
	defer ca.Close()
	_, err := ca.Send(upstream.RequestHeader{Method: "POST", Target: "/", YieldFields: func(
		yield func(name, value string),
	) {
		yield(message.HeaderEvent, "paid")
	}})
	if err != nil {
		t.Fatal(err)
	}
	response, err := ca.ReadResponse(nil)
	if err != nil || response.StatusCode != message.StatusEventWithheld || ca.requestStarted.Load() {
		t.Errorf("got %+v, %v; sent: %t", response, err, ca.requestStarted.Load())
	}
}
