package app

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxOperatorWakes is how many wakes may wait for endUserStops. An edge repeats one that is dropped.
const maxOperatorWakes = 64

// noteOperatorWake passes a wake to endUserStops if an operator has asked for it. It never blocks.
func (a *App) noteOperatorWake(wake *wire.Wake) {
	if wake.GetOperatorUnixMs() == 0 {
		return
	}
	select {
	case a.operatorWakes <- wake:
	default:
	}
}

// endUserStops tells the orchestrator of operators' wakes until ctx is done. The function then starts like any other
// that is woken, after its dependencies and in its turn.
func (a *App) endUserStops(ctx context.Context) error {
	keeper, ok := a.Orchestrator.(orchestrator.UserStopKeeper)
	if !ok || a.ReplicasAreLocal {
		return nil
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case wake := <-a.operatorWakes:
			for _, name := range wake.GetFunctions() {
				err := keeper.EndUserStop(ctx, name, time.UnixMilli(wake.GetOperatorUnixMs()))
				if err != nil && ctx.Err() == nil {
					a.Log.Debug("operator's wake not passed on", "fn", name, "err", err)
				}
			}
		}
	}
}
