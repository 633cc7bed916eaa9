package kube

import (
	"context"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
)

// Watch implements orchestrator.Orchestrator. After a watch fails, it lists everything again, so no change is
// missed. The API server's routine closing of a watch after some minutes is not a failure.
func (d *Driver) Watch(ctx context.Context, sink orchestrator.Sink) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { d.eventSender.Run(ctx, d.events.Pending()) })
	forbiddenSince := map[string]time.Time{}
	for {
		startedAt := time.Now()
		err := d.newWatchSession(sink, forbiddenSince).run(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		sink.WatchLost(err)
		d.log.Warn("API server watch ended, restarting it", "err", err)
		if err := d.client.WaitToReconnect(ctx, startedAt); err != nil {
			return err
		}
	}
}

func (d *Driver) newWatchSession(sink orchestrator.Sink, forbiddenSince map[string]time.Time) *watchSession {
	log := d.log
	cluster := newClusterCache(d.scope.Single())
	cluster.routing.portRange = d.servicePorts
	cluster.routing.ownNamespace = d.scope.Own
	cluster.onMisannotated = func(r workloadRef, why string) {
		log.Warn("workload is not a function", "workload", r.key(), "reason", why)
	}
	return &watchSession{
		scope:          d.scope,
		servicePorts:   d.servicePorts,
		client:         d.client,
		informers:      d.informers,
		permissions:    d.permissions,
		view:           d.view,
		deletionCosts:  d.deletionCosts,
		jobs:           d.jobs,
		forbiddenSince: forbiddenSince,
		sessionCache:   cluster,
		feed:           newFeed(sink),
		components:     map[string]orchestrator.Component{},
	}
}
