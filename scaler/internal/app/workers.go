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
	// workersWait is how long the queue holds a question about workers while nothing changes.
	workersWait = 20 * time.Second
	// workersRest is the pause after an answer, for each connected worker. Changes gather meanwhile.
	workersRest = 20 * time.Microsecond
)

// watchWorkers follows the registrations of workers until ctx ends. Every scaler does, so a new leader knows them.
func (a *App) watchWorkers(ctx context.Context) error {
	watch := &wire.WatchWorkersRequest{WaitMs: uint64(workersWait.Milliseconds()), Namespace: a.Namespace, Incremental: true}
	for ctx.Err() == nil {
		list, err := a.queue.WatchWorkers(ctx, watch)
		switch {
		case errors.Is(err, queueclient.ErrOlder):
			notify.Pause(ctx, time.Second)
		case err != nil:
			a.Log.Debug("the workers cannot be read, trying again", "err", err)
			notify.Pause(ctx, 100*time.Millisecond)
		case list.GetRevision() != watch.GetKnown() || list.GetPartial(): // the time alone can expire a name
			watch.Known = list.GetRevision()
			a.workloads.Workers(list)
			notify.Pause(ctx, min(time.Duration(a.workloads.ConnectedWorkers())*workersRest, 250*time.Millisecond))
		}
	}
	return nil
}
