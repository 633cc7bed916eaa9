package app

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// The fake edge announces no support for broadcasts, like one of an older release.
func TestOlderEdgeGetsNoBroadcast(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 3, allowStreams)
		c.putFunction("caches", func(s *function.Specification) {
			subscribeToOrders(3600, 1000)(s)
			s.SubscribeStreams[0].DeliveryMode = function.BroadcastAll
		}, "caches-0", "caches-1")
		c.putFunction("billing", subscribeToOrders(3600, 1000), "billing-0")
		c.awaitSubscribers("billing", "caches")
		_, edge := c.attachEdgeToLeader("edge-0", "a", 10)
		id := c.appendToStream(newOrder(t, "1"))
		edge.respond(edge.expectMessage(t, id, "1"), 200)
		edge.expectNoGrant("the broadcast waits", time.Minute)
		c.awaitOrders("the broadcast has had no attempt", func(_ stream.Info, subs []stream.Subscription) bool {
			billing, caches := subs[0], subs[1]
			return billing.Lag == 0 && caches.Lag == 1 && caches.Pending == 0 && caches.DeliveryMode == "BroadcastAll"
		})
	})
}
