package app

import (
	"context"
	"errors"
	"time"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// workersLongPoll is how long the queue holds a WatchWorkers request while nothing changes.
	workersLongPoll = 20 * time.Second
	// delayPerWorker, times the number of connected workers, is the delay between two requests. It lets
	// changes accumulate into batches.
	delayPerWorker = 20 * time.Microsecond
)

// watchWorkers follows the registrations of workers until ctx ends. Every scaler does, so a new leader knows them.
func (a *App) watchWorkers(ctx context.Context) error {
	watch := &wire.WatchWorkersRequest{
		WaitMs: uint64(workersLongPoll.Milliseconds()), Namespace: a.Namespace, Incremental: true,
	}
	for ctx.Err() == nil {
		list, err := a.queue.WatchWorkers(ctx, watch)
		switch {
		case errors.Is(err, queueclient.ErrLeaderTooOld):
			notify.Pause(ctx, time.Second)
		case err != nil:
			a.Log.Debug("cannot read workers; retrying", "err", err)
			notify.Pause(ctx, 100*time.Millisecond)
		case list.GetRevision() != watch.GetKnown() || list.GetPartial(): // a name can expire without a new revision
			watch.Known = list.GetRevision()
			a.workloads.UpdateWorkers(list)
			notify.Pause(ctx, min(time.Duration(a.workloads.ConnectedWorkers())*delayPerWorker, 250*time.Millisecond))
		}
	}
	return nil
}
