package async

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// freezingStream sends nothing while isFrozen is set.
type freezingStream struct {
	Stream
	isFrozen *atomic.Bool
}

func (s freezingStream) SendBatch(messages []*wire.DeliverUp) error {
	for s.isFrozen.Load() {
		time.Sleep(100 * time.Millisecond)
	}
	return s.Stream.SendBatch(messages)
}

func TestNoAttemptStartsAfterSessionHasLapsed(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		var isFrozen atomic.Bool
		queue := newFakeQueue(t)
		edge := startEdge(t, queue, func(o *Options) {
			open := o.OpenStream
			o.OpenStream = func(ctx context.Context) (Stream, string, error) {
				stream, node, err := open(ctx)
				return freezingStream{stream, &isFrozen}, node, err
			}
		})
		edge.startReplica(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/obsolete" {
				t.Error("an obsolete attempt was sent")
			}
		})
		stream := queue.nextStream().sendWelcome(1)
		time.Sleep(3 * wire.EdgeSessionTTL) // heartbeats renew the session
		isFrozen.Store(true)
		finished := newGrant(t, 1, postRequest("/finished"))
		stream.sendGrant(finished)
		time.Sleep(wire.EdgeSessionTTL)
		stream.sendGrant(newGrant(t, 2, postRequest("/obsolete")))
		time.Sleep(time.Second)
		isFrozen.Store(false)

		stream = queue.nextStream().sendWelcome(2)
		checkResult(t, stream.awaitResult(), finished, outcomeResponded, 200, "")
		next := newGrant(t, 3, postRequest("/next"))
		stream.sendGrant(next)
		checkResult(t, stream.awaitResult(), next, outcomeResponded, 200, "")
	})
}
