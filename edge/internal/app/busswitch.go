package app

import (
	"context"
	"log/slog"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The edge switches to another node of the bus after 5 s without a digest. The table's follower notices the silence
// after 3 s, and the queue must show a leading scaler for the rest, so that a failover causes no switch.
const (
	unheardScalerTimeout = 5 * time.Second
	scalerConfirmation   = 2 * time.Second
)

// busSwitcher moves the edge to another node of the bus if it does not hear the leading scaler. A node forwards a
// message over one link only, so the edge's wakes are lost while the link between its node and the scaler's is down.
type busSwitcher struct {
	table interface{ Leader() *wire.TableDigest }
	queue interface {
		Demand(context.Context) (*wire.DemandReport, error)
	}
	bus interface{ SwitchServer() bool }
	log *slog.Logger
}

func (s busSwitcher) run(ctx context.Context) {
	ticker := notify.NewTicker(wire.DigestInterval)
	defer ticker.Stop()
	remaining := unheardScalerTimeout // counted in ticks, so that a pause of this process uses up only one
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		remaining -= wire.DigestInterval
		if !s.missesScaler(ctx) {
			remaining = max(remaining, scalerConfirmation+wire.DigestInterval)
		}
		if remaining > 0 {
			continue
		}
		remaining = unheardScalerTimeout
		if s.bus.SwitchServer() {
			s.log.Warn("the leading scaler is not heard on the bus: switching to another queue node")
		}
	}
}

// missesScaler reports whether the queue shows a leading scaler that the edge does not hear.
func (s busSwitcher) missesScaler(ctx context.Context) bool {
	if s.table.Leader() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, scalerConfirmation)
	defer cancel()
	report, _ := s.queue.Demand(ctx) // without a response, no scaler is shown
	return report.GetHasLeadingScaler() && s.table.Leader() == nil
}
