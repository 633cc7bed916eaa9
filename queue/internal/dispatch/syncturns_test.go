package dispatch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// contendingEdge always has a sync call waiting, and runs one whenever it has a slot of every pool.
type contendingEdge struct {
	*session
	granted    map[string]uint32 // by replica
	version    uint64
	callEndsAt time.Time
	lastCallAt time.Time
}

func (e *contendingEdge) exchangeSlots(fx *fixture, pools []string) {
	for _, item := range e.stream.outbox {
		for _, share := range item.message.GetSlots().GetShares() {
			e.granted[share.GetReplica()] = share.GetGranted()
			e.version = item.message.GetSlots().GetVersion()
		}
	}
	e.stream.outbox = nil
	var reports []*wire.Slots
	for _, pool := range pools {
		held := e.granted[pool]
		if fx.now.Before(e.callEndsAt) {
			held = 1
		}
		reports = append(reports, poolReport(pool, held, 1))
	}
	fx.assigner.handleSlotReport(e.session, slotReport(e.version, "f", reports...), fx.now)
}

func TestEdgesTakeTurnsWhateverCallsLast(t *testing.T) {
	t.Parallel()
	for _, limits := range [][2]int{{0, 1}, {0, 2}, {1, 1}, {2, 1}, {1, 2}} {
		for _, duration := range []time.Duration{50 * time.Millisecond, 750 * time.Millisecond, time.Second} {
			t.Run(fmt.Sprint(limits, duration), func(t *testing.T) {
				t.Parallel()
				fx := newFixture(t)
				fx.setSyncLimits("f", limits[0], limits[1])
				pools := []string{"f-0", ""}[:1+min(limits[0], 1)]
				var edges []*contendingEdge
				for i := range 3 {
					e := &contendingEdge{session: fx.connectEdge(fmt.Sprint(i), 1), granted: map[string]uint32{}, lastCallAt: fx.now}
					e.exchangeSlots(fx, pools[:1])
					edges = append(edges, e)
				}
				slices.Reverse(edges) // they line up in another order for the function's pool
				for range 400 {
					for _, e := range edges {
						e.exchangeSlots(fx, pools)
						lacksSlot := slices.ContainsFunc(pools, func(pool string) bool { return e.granted[pool] == 0 })
						if !lacksSlot && !fx.now.Before(e.callEndsAt) {
							e.lastCallAt = fx.now
							e.callEndsAt = fx.now.Add(duration)
						}
						if waited, limit := fx.now.Sub(e.lastCallAt), 3*duration+time.Second; waited > limit {
							t.Fatalf("edge %s has started no call for %s, want at most %s", e.Name, waited, limit)
						}
					}
					fx.advanceClock(25 * time.Millisecond)
				}
			})
		}
	}
}
