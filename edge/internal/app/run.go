package app

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/deadpeer"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/statsreport"
	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/program/gctuning"
)

// Run serves until ctx is done or a component fails, and then shuts down in this order:
//  1. Fail the readiness check, retire HTTP/1 connections, and wait for load balancers to notice.
//  2. Stop accepting connections, and drain requests, TCP connections and workers. Close WebSockets and event
//     streams after the requests.
//  3. Finish delivering events.
//  4. Finish async deliveries and end this edge's session with the queue. The session must last until now,
//     because scalers do not stop a replica that an edge with a live session is still calling.
//  5. Send a final load report.
//  6. Stop the background tasks. Close disconnects from the bus last.
//
// When a local stack stops, the edge takes step 1 and closes its public HTTP ports. It serves all other ports until ctx
// is done, because the stack's programs save their state through them.
func (a *App) Run(ctx context.Context) error {
	a.log.Info("edge running", "public", a.servers.public.Addr().String(), "internal", a.servers.internal.Addr().String(),
		"admin", a.servers.admin.Addr().String())
	// The components outlive ctx, but only for the duration of the shutdown steps below, which all have
	// timeouts.
	lifetimeCtx, stopAll := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAll()
	servingCtx, stopServing := context.WithCancel(lifetimeCtx)
	publicCtx, stopPublic := context.WithCancel(servingCtx)
	deliveringCtx, stopDelivering := context.WithCancel(lifetimeCtx)
	reportingCtx, stopReporting := context.WithCancel(lifetimeCtx)
	defer stopServing()
	defer stopPublic()
	defer stopDelivering()
	defer stopReporting()

	backgroundTasks, backgroundCtx := errgroup.WithContext(lifetimeCtx)
	var servingTasks, deliveryTasks, reportingTasks errgroup.Group
	goStopOnError := func(g *errgroup.Group, f func() error) {
		g.Go(func() error {
			err := f()
			if err != nil && !a.isStopping.Load() {
				backgroundTasks.Go(func() error { return err }) // triggers the shutdown
			}
			return err
		})
	}
	defer a.clusterEdge.Subscribe()()
	a.startBackgroundTasks(backgroundCtx, backgroundTasks)
	backgroundTasks.Go(func() error { return a.serveAdmin(backgroundCtx) })
	a.proxyResolver.AwaitFirstAnswers(ctx)
	if a.servers.worker.Addr() != nil {
		goStopOnError(&servingTasks, func() error { return a.servers.worker.Run(servingCtx, time.Second) })
	}
	if a.servers.peer.Addr() != nil {
		goStopOnError(&deliveryTasks, func() error { return a.servers.peer.Run(deliveringCtx, a.options.Drain.Timeout) })
	}
	goStopOnError(&servingTasks, func() error { a.workerHub.Run(servingCtx); return nil })
	reportingTasks.Go(func() error {
		statsreport.Run(reportingCtx, a.functions, stats.NewOutbox(a.queueClient.SubmitStats, a.bus, a.log))
		return nil
	})
	goStopOnError(&reportingTasks, func() error { a.loadReporter.Run(reportingCtx); return nil })
	goStopOnError(&servingTasks, func() error { a.edgeRoster.Run(servingCtx); return nil })
	goStopOnError(&servingTasks, func() error { a.monitors.feed.Run(servingCtx); return nil })
	goStopOnError(&deliveryTasks, func() error { return a.asyncDeliverer.Run(deliveringCtx) })
	callerTimeout := a.options.Drain.callerTimeout()
	goStopOnError(&servingTasks, func() error { return a.servers.public.Run(publicCtx, callerTimeout) })
	goStopOnError(&servingTasks, func() error { return a.servers.internal.Run(servingCtx, callerTimeout) })
	if a.servers.stack.Addr() != nil {
		goStopOnError(&servingTasks, func() error { return a.servers.stack.Run(servingCtx, callerTimeout) })
	}
	closeAlias := goUntilStopped(lifetimeCtx, func(ctx context.Context) { a.projects.ServeAlias(ctx, a.servers.public) })
	closeProjectPorts := goUntilStopped(lifetimeCtx, func(ctx context.Context) { a.projects.Run(ctx, a.servers.stack) })
	closeFunctionPorts := goUntilStopped(lifetimeCtx, func(ctx context.Context) {
		a.functionPorts.Run(ctx, a.portAddresses())
	})

	isStackStopping := false
	select {
	case <-ctx.Done():
		a.log.Info("stopping")
	case <-a.stackStopping:
		a.log.Info("closing the public HTTP ports")
		isStackStopping = true
	case <-backgroundCtx.Done():
	}
	a.retireConns()
	a.isStopping.Store(true)
	a.functionPorts.Withdraw()
	a.serving.outlastDelay(backgroundCtx, a.options.Drain.Delay)
	closeAlias()
	if isStackStopping {
		a.functionPorts.CloseHTTPPorts()
		stopPublic()
		close(a.publicClosed)
		select {
		case <-ctx.Done():
			a.log.Info("stopping")
		case <-backgroundCtx.Done():
		}
	}
	a.drainStartedAt.Store(new(time.Now()))
	if a.options.Drain.IsShared { // requests may use up the time that a later delivery would need
		a.asyncDeliverer.StopAccepting()
	}
	closeProjectPorts()
	closeFunctionPorts()
	servingTasks.Go(func() error { a.functionPorts.Drain(a.options.Drain.Timeout); return nil })
	close(a.shutdown)
	a.endWaits()
	stopServing()
	backgroundTasks.Go(func() error { a.closeStandingConns(deliveringCtx); return nil })
	err := servingTasks.Wait()
	a.eventPublisher.CloseWithin(a.remainingDrainTime())
	stopDelivering()
	err = errors.Join(err, deliveryTasks.Wait())
	stopReporting()
	_ = reportingTasks.Wait()
	stopAll()
	if failure := backgroundTasks.Wait(); failure != nil {
		return errors.Join(failure, err)
	}
	if err != nil { // the shutdown was requested, so an incomplete drain is not a failure
		a.log.Warn("drain incomplete", "err", err)
	}
	a.log.Info("stopped")
	return nil
}

// goUntilStopped calls run in a goroutine. stop cancels its context, and waits until it has returned.
func goUntilStopped(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { run(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// startBackgroundTasks starts the components that run until ctx is done, after everything else has stopped.
func (a *App) startBackgroundTasks(ctx context.Context, tasks *errgroup.Group) {
	tasks.Go(func() error { return a.tableFollower.Run(ctx) })
	tasks.Go(func() error {
		a.reservedHosts.Follow(ctx, a.queueClient, a.functionTable.Synced, a.log)
		return nil
	})
	switcher := busSwitcher{table: a.tableFollower, queue: a.queueClient, bus: a.bus, log: a.log}
	tasks.Go(func() error { switcher.run(ctx); return nil })
	tasks.Go(func() error { a.tuneHeap(ctx); return nil })
	tasks.Go(func() error { a.waker.Run(ctx); return nil })
	tasks.Go(func() error { a.monitors.health.Run(ctx); return nil })
	tasks.Go(func() error { a.monitors.scrape.Run(ctx); return nil })
	tasks.Go(func() error { a.departedReplicas.Run(ctx, a.log); return nil })
	tasks.Go(func() error { deadpeer.Run(ctx, a.log); return nil })
	a.files.startReloading(ctx, tasks)
	if a.loadShedder != nil {
		tasks.Go(func() error { return a.loadShedder.Run(ctx) })
	}
	tasks.Go(func() error { a.proxyResolver.Run(ctx); return nil })
}

// serveAdmin serves probes and metrics. Aborting such a request at shutdown loses nothing, so it is no failure.
func (a *App) serveAdmin(ctx context.Context) error {
	err := a.servers.admin.Run(ctx, time.Second)
	if err != nil && a.isStopping.Load() {
		a.log.Warn("drain incomplete", "err", err)
		return nil
	}
	return err
}

// tuneHeap gives the garbage collector its headroom until ctx is done, but only after the function table has
// been loaded. Loading would otherwise fill the headroom with garbage, and make the edge count as busy.
func (a *App) tuneHeap(ctx context.Context) {
	if a.functionTable.WaitSynced(ctx) != nil {
		return
	}
	defer gctuning.EnsureHeadroom()()
	<-ctx.Done()
}

// Close releases the resources that New and Listen acquired. Call it after Run has returned.
func (a *App) Close() {
	a.bus.Close()
	a.queueClient.Close()
	a.replicaPool.Close()
	a.peerPool.Close()
	for _, s := range a.servers.all() {
		s.Close()
	}
	if err := a.tracer.Close(); err != nil {
		a.log.Warn("closing", "err", err)
	}
}
