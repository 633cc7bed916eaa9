package app

import (
	"context"
	"errors"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// saveOwners stores the owners of host names and edge ports whenever they change, until ctx is done. After a failure,
// it tries again at the next change of any workload, or once the watch has reconnected.
func (a *App) saveOwners(ctx context.Context, store orchestrator.OwnerStore) {
	changed := notify.NewSignal()
	a.workloads.NotifyOnChange(changed)
	defer a.workloads.StopNotify(changed)
	var saved orchestrator.Owners
	savedGeneration := 0 // after a reconnect, the agent may be another one
	for ctx.Err() == nil {
		snapshot := a.workloads.Snapshot()
		isSaved := snapshot.WatchGeneration == savedGeneration && snapshot.Owners.Equal(saved)
		if snapshot.WatchConnected && !isSaved {
			switch err := store.SaveOwners(ctx, snapshot.Owners); {
			case err == nil, errors.Is(err, orchestrator.ErrNotFound):
				saved = snapshot.Owners
				savedGeneration = snapshot.WatchGeneration
			case ctx.Err() == nil:
				a.Log.Warn("cannot save which function has which host name", "err", err)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
