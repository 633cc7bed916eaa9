package statsreport

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/nc"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// flushTimeout limits the wait for a program that does not respond, such as one from an older release.
const flushTimeout = 500 * time.Millisecond

// FlushAll asks all edges and the leading scaler to submit their statistics now, and waits until the given
// number of programs have done so or flushTimeout has passed.
func FlushAll(ctx context.Context, bus *nc.Bus, programs int) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	var responses atomic.Int64
	stop, err := bus.RequestStream(wire.SubjectStatsAsk, &wire.StatsAsk{}, func(_ []byte, err error) {
		if err != nil || responses.Add(1) >= int64(programs) {
			cancel()
		}
	})
	if err == nil { // without the bus, the statistics lag by up to a minute
		<-ctx.Done()
		stop()
	}
}
