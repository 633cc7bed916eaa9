package statsreport

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/nc"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// freshWithin bounds the wait for a program that does not answer, such as one of an older release.
const freshWithin = 500 * time.Millisecond

// Freshen asks all edges and the leading scaler to hand in now, and waits until so many programs have.
func Freshen(ctx context.Context, bus *nc.Bus, programs int) {
	ctx, done := context.WithTimeout(ctx, freshWithin)
	defer done()
	var answers atomic.Int64
	stop, err := bus.Converse(wire.SubjectStatsAsk, &wire.StatsAsk{}, func(_ []byte, err error) {
		if err != nil || answers.Add(1) >= int64(programs) {
			done()
		}
	})
	if err == nil { // without the bus the statistics lack up to a minute
		<-ctx.Done()
		stop()
	}
}
