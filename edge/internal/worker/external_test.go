package worker

import (
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/message"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
)

// Edges of the previous release do not mark events as public, so an unmarked event must be treated as
// private.
func TestUnmarkedEventIsWithheldFromExternalWorker(t *testing.T) {
	x := newConn(NewHub(Options{}), nil, nil, Identity{AllowExternal: true}, 1<<20).newCall()
	defer x.Close()
	_, err := x.Send(upstream.RequestHeader{Method: "POST", Target: "/", Fields: func(yield func(name, value string)) {
		yield(message.HeaderEvent, "paid")
	}})
	if err != nil {
		t.Fatal(err)
	}
	response, err := x.ReadResponse(nil)
	if err != nil || response.StatusCode != message.StatusEventWithheld || x.sent.Load() {
		t.Errorf("got %+v, %v; sent: %t", response, err, x.sent.Load())
	}
}
