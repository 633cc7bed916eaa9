package app

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/previews"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// hostsLongPollTimeout is how long the queue holds a WatchHosts request while nothing changes.
	hostsLongPollTimeout = 30 * time.Second
	// minHostsReadInterval lets a burst of changes share one read, and spaces out retries.
	minHostsReadInterval = 100 * time.Millisecond
)

// watchReservedHosts tracks the host names that previews must not take, until ctx ends. Every scaler that can see
// previews does so, so that a new leader already knows them.
func (a *App) watchReservedHosts(ctx context.Context) error {
	if !slices.Contains(a.WatchedNamespaces, "*") {
		return nil
	}
	request := &wire.WatchHostsRequest{OutsidePreviews: true, WaitMs: uint64(hostsLongPollTimeout.Milliseconds())}
	for ctx.Err() == nil {
		response, err := a.queue.WatchHosts(ctx, request)
		switch {
		case errors.Is(err, queueclient.ErrLeaderTooOld):
			request.Known = 0
			a.workloads.SetReservedHosts(nil)
			notify.Sleep(ctx, time.Second)
		case err != nil:
			a.Log.Debug("cannot read the reserved hosts; retrying", "err", err)
		case response.GetRevision() != request.GetKnown():
			request.Known = response.GetRevision()
			a.workloads.SetReservedHosts(response.GetOwners())
		}
		notify.Sleep(ctx, minHostsReadInterval)
	}
	return nil
}

// recordPreviews is the leader's task that has deleted previews erased. It returns at once outside Kubernetes.
func (a *App) recordPreviews(ctx context.Context) {
	lister, ok := a.Orchestrator.(orchestrator.NamespaceLister)
	if !ok {
		return
	}
	previews.Recorder{
		Workloads: a.workloads,
		Lister:    lister,
		Queue:     a.queue,
		OnChange:  a.jobs.NotifyQueueChanged,
		Log:       a.Log,
	}.Lead(ctx)
}
