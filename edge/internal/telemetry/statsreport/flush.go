package statsreport

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// flushTimeout limits the wait for an edge or scaler that does not respond.
const flushTimeout = 500 * time.Millisecond

// FlushAll asks all edges and the leading scaler to submit their statistics to the queue now. It waits until
// expectedResponses of them have confirmed that, or flushTimeout has passed.
func FlushAll(ctx context.Context, bus *busclient.Bus, expectedResponses int) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	var responseCount atomic.Int64
	// wire.StatsAsk is an empty message, which serves as both the request and the confirmation.
	unsubscribe, err := bus.RequestStream(wire.SubjectStatsFlush, &wire.StatsAsk{}, func(_ []byte, err error) {
		if err != nil || responseCount.Add(1) >= int64(expectedResponses) {
			cancel()
		}
	})
	if err == nil { // if the request failed, the statistics merely lag by up to a minute
		<-ctx.Done()
		unsubscribe()
	}
}
