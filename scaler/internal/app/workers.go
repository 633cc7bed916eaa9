package app

import (
	"context"
	"errors"
	"time"

	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// workersLongPollTimeout is how long the queue holds a WatchWorkers request while nothing changes.
	workersLongPollTimeout = 20 * time.Second
	// pollDelayPerWorker, times the number of connected workers, is the delay between two requests. It lets
	// changes accumulate into batches.
	pollDelayPerWorker = 20 * time.Microsecond
)

// watchWorkers tracks the workers (processes that connect to an edge to serve a function) that are registered
// in the queue, until ctx ends. Every scaler does so, so that a new leader already knows them.
func (a *App) watchWorkers(ctx context.Context) error {
	// The first request does not wait for a change, because an empty list is news too.
	request := &wire.WatchWorkersRequest{Namespace: a.Namespace, Incremental: true}
	for ctx.Err() == nil {
		list, err := a.queue.WatchWorkers(ctx, request)
		switch {
		case errors.Is(err, queueclient.ErrLeaderTooOld):
			a.workloads.InheritWorkers(nil) // such a queue has none
			notify.Sleep(ctx, time.Second)
		case err != nil:
			a.Log.Debug("cannot read workers; retrying", "err", err)
			notify.Sleep(ctx, 100*time.Millisecond)
		case list.GetRevision() != request.GetKnown() || list.GetPartial() || request.GetWaitMs() == 0:
			// a function's registration can expire without a new revision
			request.Known = list.GetRevision()
			request.WaitMs = uint64(workersLongPollTimeout.Milliseconds())
			a.workloads.UpdateWorkers(list)
			notify.Sleep(ctx, min(time.Duration(a.workloads.ConnectedWorkerCount())*pollDelayPerWorker, 250*time.Millisecond))
		}
	}
	return nil
}
