package app

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/streamapi"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestSubscriberIsNotMissingBeforeTheTableIsComplete(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		c := newCluster(t, 1, allowStreams)
		leader := c.waitForLeader()
		c.putFunction("billing", subscribeToOrders(3600, 10))
		c.awaitSubscribers("billing")
		api := &streamapi.API{Node: leader.node, Streams: leader.streams, Names: leader.nameResolver, Table: functiontable.New()}
		for _, want := range []int{http.StatusServiceUnavailable, http.StatusNotFound} {
			response, err := api.Serve(t.Context(), &wire.StreamRequest{
				Operation: wire.StreamOperation_STREAM_OPERATION_SUBSCRIBE,
				Stream:    "orders",
				Item:      []byte("shipping"),
				Caller:    &wire.StreamCaller{Operator: true, Internal: true},
			})
			if err != nil || int(response.GetAnswer().GetStatus()) != want {
				t.Errorf("got %v, %v; want %d", response, err, want)
			}
			api.Table.MarkSynced()
		}
	})
}
