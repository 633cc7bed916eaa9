package dockeragent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/events"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Run follows the engine's events, reconnecting as needed, until ctx is done, or until only a restart of this process's
// container can reconnect it.
func (d *Driver) Run(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	d.mu.Lock()
	d.rootCtx = ctx
	d.loadState()
	d.mu.Unlock()
	defer d.wg.Wait()
	d.wg.Go(func() { d.keepMarker(ctx) })
	return engine.FollowWithReconnect(ctx, d.opts.Log, d.followEvents, func() {
		d.handleDisconnect()
		if shouldExit := d.own.recordEngineFailure(); shouldExit {
			d.saveState(time.Now())
			stop(errSocketReplaced)
		}
	})
}

// handleDisconnect suspends all container actions, and arranges for the containers that the engine's shutdown
// stopped to be started again.
func (d *Driver) handleDisconnect() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.deployments.RecordDisconnect()
	d.prunes.log.recordGap()
	clear(d.prunes.retiredMarkers)
	if d.engineUnreachable {
		return
	}
	d.engineUnreachable = true
	d.publishedState.PublishComponent(wire.LocalComponent{
		Name:    wire.LocalEngineComponent,
		Failure: engine.ErrUnreachable.Error(),
	})
	shutdownStartedAt := d.stopHistory.estimateShutdownStart(time.Now())
	for _, w := range d.inventory.workloads {
		w.planner.RecordDisconnect(shutdownStartedAt)
	}
}

// followEvents syncs all containers, and then handles events until the connection ends. synced reports
// whether the first sync completed.
func (d *Driver) followEvents(ctx context.Context) (synced bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Subscribe to events before the sync, so that nothing is missed in between.
	if err := d.engine.DetectPodman(ctx); err != nil {
		return false, err
	}
	stream := d.engine.SubscribeEvents(ctx, time.Now())
	execStream := d.engine.SubscribeExecEvents(ctx)
	d.inspector.forgetNetworks()
	if err := d.own.discover(ctx); err != nil {
		return false, err
	}
	if err := d.syncAll(ctx, true); err != nil {
		return false, err
	}
	syncTicker := time.NewTicker(engine.FullSyncInterval)
	defer syncTicker.Stop()
	saveTicker := notify.NewTicker(saveInterval)
	defer saveTicker.Stop()
	for {
		select {
		case e := <-stream.Messages:
			d.handleEvent(ctx, e)
			d.followNetworks(ctx, &e)
			if err := d.followOwnContainer(ctx, &e); err != nil {
				return true, err
			}
		case err := <-stream.Err:
			return true, fmt.Errorf("following the engine's events: %w", errors.Join(err, engine.ErrStreamEnded))
		case e := <-execStream.Messages:
			d.handleExecEvent(ctx, &e)
		case err := <-execStream.Err:
			return true, fmt.Errorf("following the engine's exec events: %w", errors.Join(err, engine.ErrStreamEnded))
		case <-syncTicker.C:
			if err := d.syncAll(ctx, false); err != nil {
				return true, err
			}
		case <-saveTicker.C:
			d.saveState(time.Now().Add(-engine.ShutdownWindow))
		}
	}
}

// handleEvent records an engine event, and schedules a refresh of its container.
func (d *Driver) handleEvent(ctx context.Context, e events.Message) {
	id, at := e.Actor.ID, time.Unix(0, e.TimeNano)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopHistory.recordEvent(&e)
	d.recordPruneEvent(&e)
	if e.Action == events.ActionPrune { // it names no container
		return
	}
	if e.Type == events.NetworkEventType {
		id = e.Actor.Attributes["container"]
	}
	d.scheduleRefresh(ctx, d.inventory.borrowersOf(id)...)
	if !d.inventory.needsRefresh(id, &e) {
		return
	}
	if e.Type == events.ContainerEventType && isServiceContainer(e.Actor.Attributes) {
		d.deployments.RecordEvent(time.Now(), toComposeEvent(&e, d.inventory.services[id]))
	}
	if w := d.inventory.workloadByContainer[id]; w != nil {
		switch e.Action { // the others only trigger a refresh
		case events.ActionKill:
			if signal, ok := e.Actor.Attributes["signal"]; !ok { // Podman
				w.planner.RecordUnknownSignal(id, at)
			} else if engine.SignalNumber(signal) == unix.SIGKILL {
				w.planner.RecordKill(id, at)
			} else if isTerminationSignal(signal, w.containers[id]) {
				w.planner.RecordTerminationSignal(id, at)
			}
		case engine.PodmanEventCleanup:
			w.planner.RecordCleanupEvent(time.Now(), id, at)
		case events.ActionStop:
			w.planner.RecordStopEvent(time.Now(), id, at)
		case events.ActionDie:
			w.planner.RecordDieEvent(id, at)
		}
	}
	d.scheduleRefresh(ctx, id)
}

// syncAll lists all function containers and refreshes those that may have changed.
func (d *Driver) syncAll(ctx context.Context, isFirstSyncOfConnection bool) error {
	list, err := d.engine.ListByLabels(ctx, label.Function)
	if err != nil {
		return err
	}
	serviceList, err := d.engine.ListByLabels(ctx, compose.LabelService)
	if err != nil {
		return err
	}
	d.mu.Lock()
	d.prunes.forgetRemoved(d.inventory)
	ids := d.inventory.servicesToInspect(serviceList, isFirstSyncOfConnection)
	ids = append(ids, d.inventory.containersToInspect(list, isFirstSyncOfConnection)...)
	if d.hasSynced { // these inspections may hang, and must not delay the events of other containers
		ids = slices.DeleteFunc(ids, func(id string) bool { return d.inventory.inspectProblems[id] != "" })
		for id := range d.inventory.inspectProblems {
			d.scheduleRefresh(ctx, id)
		}
	}
	d.mu.Unlock()
	slices.Sort(ids)
	if isFirstSyncOfConnection {
		d.inspector.pathDeadline.Store(new(time.Now().Add(engine.MaxSyncStall)))
	}
	refreshed := make(chan struct{})
	d.wg.Go(func() {
		defer close(refreshed)
		d.refreshAll(ctx, slices.Compact(ids))
	})
	var stalled <-chan time.Time
	if !isFirstSyncOfConnection {
		stalled = time.After(engine.MaxSyncStall)
	}
	select {
	case <-refreshed:
	case <-stalled: // the remaining inspections continue in the background
	}
	d.inspector.pathDeadline.Store(nil)
	d.syncExecs(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !isFirstSyncOfConnection {
		d.assignAddresses() // an owner's time to return may have ended
		for _, w := range d.inventory.workloads {
			d.publishWorkload(w) // a sleeping function's published state also depends on other functions
		}
		return nil
	}
	if !d.hasSynced {
		d.deployments.UpdateDependsOn()
		d.dependencies.invalidateGraph()
		for _, w := range d.inventory.workloads {
			if d.stateFile.isNewlyStarted(w) { // `compose up` started it before or together with this process
				w.planner.AdjustAfterUserStart(time.Now(), 0, w.replicasAtStart(), false)
			}
		}
		d.nameInitialWorkloads()
		d.assignAddresses() // there may be no workload whose publication does it
		close(d.initialSyncDone)
	}
	if d.hasSynced {
		d.publishedState.PublishComponent(wire.LocalComponent{Name: wire.LocalEngineComponent, Alive: true})
	}
	d.engineUnreachable = false
	d.hasSynced = true
	d.inventory.forgetRestoredStopCauses()
	d.prunes.renewMarker() // it may have gone without an event
	for _, w := range d.inventory.workloads {
		w.planner.RecordReconnect()
	}
	for _, w := range d.inventory.workloads {
		d.reconcile(w)
	}
	unchecked := d.inventory.containersWhere(func(info *containerInfo) bool { return info.hasUncheckedPaths })
	d.scheduleRefresh(ctx, unchecked...)
	d.opts.Log.Info("containers synced",
		"functions", len(d.inventory.workloadByName), "containers", len(d.inventory.workloadByContainer))
	return nil
}

// followNetworks checks the containers of a network again if e shows that it was created or removed.
func (d *Driver) followNetworks(ctx context.Context, e *events.Message) {
	if e.Type != events.NetworkEventType || (e.Action != events.ActionCreate && e.Action != events.ActionDestroy) {
		return
	}
	d.inspector.forgetNetworks()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.scheduleRefresh(ctx, d.inventory.containersWhere(func(info *containerInfo) bool {
		return info.inspected.NetworkSettings.Networks[e.Actor.Attributes["name"]] != nil
	})...)
}

// followOwnContainer notices if e shows that SlimFaas has another restart policy, or has joined or left a network. It
// then reads all containers' addresses again.
func (d *Driver) followOwnContainer(ctx context.Context, e *events.Message) error {
	if !d.own.mayHaveChanged(e) {
		return nil
	}
	if err := d.own.discover(ctx); err != nil {
		return err
	}
	d.runs.RequestSync() // makes it inspect every run
	d.mu.Lock()
	defer d.mu.Unlock()
	d.scheduleRefresh(ctx, slices.Collect(maps.Keys(d.inventory.workloadByContainer))...)
	return nil
}

// handleExecEvent records that a command has started or ended.
func (d *Driver) handleExecEvent(ctx context.Context, e *events.Message) {
	execID := e.Actor.Attributes["execID"]
	if execID == "" { // Podman
		if engine.IsContainerEventWithLabel(e, label.Function) {
			d.refreshContainer(ctx, e.Actor.ID, false, nil)
			d.syncExecs(ctx)
		}
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.inventory.workloadByContainer[e.Actor.ID]
	if isCounted := d.execs.recordEvent(execID, e, w); isCounted && w != nil {
		d.publishWorkload(w)
	}
}

// syncExecs finds the commands that started or ended without an event, as during a restart of the agent. A health check
// among them counts until it ends. Only the goroutine that calls handleExecEvent may call it.
func (d *Driver) syncExecs(ctx context.Context) {
	containerByExec := map[string]string{}
	d.mu.Lock()
	for id, w := range d.inventory.workloadByContainer {
		for _, execID := range w.containers[id].inspected.ExecIDs {
			containerByExec[execID] = id
		}
	}
	d.mu.Unlock()
	ids := d.execs.sync(ctx, containerByExec)
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range ids {
		if w := d.inventory.workloadByContainer[id]; w != nil {
			d.publishWorkload(w)
		}
	}
}
