package dockeragent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"
	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxConcurrentInspects limits concurrent inspections during a full sync.
const maxConcurrentInspects = 8

// refreshLock serializes the inspections of one container, so that an old response never overwrites a newer
// one.
type refreshLock struct {
	mu        sync.Mutex // held while inspecting the container and applying the result
	hasWaiter bool       // another refresh is already waiting for mu; guarded by Driver.mu
}

// Run follows the engine's events, reconnecting as needed, until ctx is done, or until only a restart of this process's
// container can reconnect it.
func (d *Driver) Run(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	d.mu.Lock()
	d.rootCtx = ctx
	d.restoredStopCauses, d.savedStartTimes = d.loadState()
	d.mu.Unlock()
	defer d.wg.Wait()
	return engine.FollowWithReconnect(ctx, d.opts.Log, d.followEvents, func() {
		d.handleDisconnect()
		shouldExit := d.socket.recordFailure(time.Now(), isDeletedSocket(d.engine.API().DaemonHost()), readResolverID())
		if shouldExit {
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
	if d.engineUnreachable {
		return
	}
	d.engineUnreachable = true
	d.publishedState.PublishComponent(wire.LocalComponent{
		Name:    wire.LocalEngineComponent,
		Failure: engine.ErrUnreachable.Error(),
	})
	shutdownStartedAt := d.stopHistory.estimateShutdownStart(time.Now())
	for _, w := range d.workloads {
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
	d.networkCache.Reset()
	if err := d.discoverSelf(ctx); err != nil {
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
	if e.Type == events.NetworkEventType {
		id = e.Actor.Attributes["container"]
	}
	d.refreshBorrowers(ctx, id)
	if !d.needsRefresh(id, &e) {
		return
	}
	if e.Type == events.ContainerEventType && isServiceContainer(e.Actor.Attributes) {
		d.deployments.RecordEvent(time.Now(), toComposeEvent(&e, d.services[id]))
	}
	if w := d.workloadByContainer[id]; w != nil {
		switch e.Action { // the others only trigger a refresh
		case events.ActionKill:
			if signal, ok := e.Actor.Attributes["signal"]; !ok { // Podman
				w.planner.RecordUnknownSignal(id, at)
			} else if signalNumber(signal) == unix.SIGKILL {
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

// needsRefresh reports whether an event may have changed what the agent knows of a container. The caller holds d.mu.
func (d *Driver) needsRefresh(id string, e *events.Message) bool {
	if e.Type != events.NetworkEventType {
		isHealthEvent := strings.HasPrefix(string(e.Action), string(events.ActionHealthStatus))
		if known := d.services[id]; isHealthEvent && known != nil && !known.AwaitsHealth {
			return engine.IsContainerEventWithLabel(e, label.Function) // Podman reports every check
		}
		return engine.IsContainerEventWithLabel(e, label.Function) || isServiceContainer(e.Actor.Attributes)
	}
	// Every container start causes a network event. Such an event matters only if it changes the addresses of a
	// running container, or may have fixed a configuration problem.
	if w := d.workloadByContainer[id]; w != nil {
		info := w.containers[id]
		isBeingConnected := info.state.Status == plan.Created && info.unreachable != ""
		return info.hasProcess() || isBeingConnected || len(info.problems) > 0
	}
	return d.services[id] != nil
}

// isTerminationSignal reports whether signal stops the container, as opposed to, say, reloading it. Events
// give signals by number, while an image's StopSignal is usually a name.
func isTerminationSignal(signal string, info *containerInfo) bool {
	switch number := signalNumber(signal); number {
	case 0:
		return false
	case unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGKILL, unix.SIGTERM:
		return true
	default:
		return info != nil && number == signalNumber(info.inspected.Config.StopSignal)
	}
}

// signalNumber parses a signal in the forms that the engine accepts: 28, SIGWINCH, WINCH or SIGRTMIN+3. It
// returns 0 for anything else.
func signalNumber(text string) unix.Signal {
	const firstRealTimeSignal = 34 // SIGRTMIN as programs see it
	if n, err := strconv.Atoi(text); err == nil && n > 0 {
		return unix.Signal(n)
	}
	name := "SIG" + strings.TrimPrefix(strings.ToUpper(text), "SIG")
	if offset, ok := strings.CutPrefix(name, "SIGRTMIN"); ok {
		n, _ := strconv.Atoi(offset) // 0 for SIGRTMIN itself
		return firstRealTimeSignal + unix.Signal(n)
	}
	return unix.SignalNum(name)
}

// refreshLockFor returns a container's refreshLock, creating it if necessary. The caller holds d.mu.
func (d *Driver) refreshLockFor(id string) *refreshLock {
	lock := d.refreshLocks[id]
	if lock == nil {
		lock = &refreshLock{}
		d.refreshLocks[id] = lock
	}
	return lock
}

// refreshContainer inspects a container, applies the result and reconciles its workload. afterUpdate, if not
// nil, is called with d.mu held just before reconciling.
func (d *Driver) refreshContainer(ctx context.Context, id string, fullSync bool, afterUpdate func()) {
	d.mu.Lock()
	lock := d.refreshLockFor(id)
	d.mu.Unlock()
	lock.mu.Lock()
	defer lock.mu.Unlock()
	d.mu.Lock()
	lock.hasWaiter = false
	d.mu.Unlock()

	info, err := d.inspect(ctx, id)
	if err != nil && ctx.Err() == nil {
		d.opts.Log.Warn("cannot inspect container", "container", engine.ShortID(id), "err", err)
		info, err = d.describeUninspectable(ctx, id, err)
	}
	if err == nil && (info == nil || info.state.Status == plan.Removing) {
		d.refreshReplacements(ctx, id)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		d.applyInspection(id, info, fullSync, afterUpdate)
		return
	}
	// The engine does not respond, so nothing is forgotten.
	if afterUpdate != nil {
		afterUpdate()
	}
	if w := d.workloadByContainer[id]; w != nil {
		d.reconcile(w)
	}
}

// applyInspection is the second half of refreshContainer. info is nil if the container no longer exists. The caller
// holds d.mu.
func (d *Driver) applyInspection(id string, info *containerInfo, fullSync bool, afterUpdate func()) {
	previousWorkload := d.workloadByContainer[id]
	previousService := d.services[id]
	isUsable, affectsFunctions := d.recordInspectProblem(id, info)
	if isUsable {
		affectsFunctions = d.updateService(id, info) || affectsFunctions
		d.updateContainer(id, info, fullSync)
	}
	if afterUpdate != nil {
		afterUpdate()
	}
	for _, w := range []*workload{previousWorkload, d.workloadByContainer[id]} {
		if w != nil {
			d.reconcile(w)
		}
	}
	if s := cmp.Or(d.services[id], previousService); s != nil && d.hasSynced {
		d.reconcileDeployment(s.Key)
	}
	if d.hasSynced && (affectsFunctions || previousWorkload != d.workloadByContainer[id]) {
		d.republishAll()
	}
}

// updateContainer stores a container's current state. info is nil if the container no longer exists. The caller
// holds d.mu.
func (d *Driver) updateContainer(id string, info *containerInfo, fullSync bool) {
	if info != nil && !d.isManagedFunction(info) {
		if reason := function.DiagnoseFunctionAnnotation(info.labels); reason != "" && !(fullSync && d.hasSynced) {
			d.opts.Log.Warn("container is not a function", "container", info.functionName, "reason", reason)
		}
		info = nil
	}
	if old := d.workloadByContainer[id]; old != nil && info != nil {
		d.renames.record(time.Now(), old.containers[id], info)
		if old.containers[id].isOnlyListed { // its history was unknown
			old.planner.RemoveContainer(id)
			d.cachedGraph = nil
		}
	}
	if old := d.workloadByContainer[id]; old != nil && (info == nil || old.workloadKey != info.workloadKey()) {
		old.planner.RemoveContainer(id)
		if r := old.readiness[id]; r != nil {
			r.Close()
		}
		d.cachedGraph = nil
		delete(old.containers, id)
		delete(old.readiness, id)
		delete(d.workloadByContainer, id)
	}
	if info == nil {
		if d.services[id] == nil {
			delete(d.refreshLocks, id)
		}
		return
	}
	w := d.workloads[info.workloadKey()]
	isNewWorkload := w == nil
	if isNewWorkload {
		w = &workload{
			workloadKey: info.workloadKey(),
			containers:  map[string]*containerInfo{},
			readiness:   map[string]*readiness.State{},
		}
		d.workloads[w.workloadKey] = w
	}
	old := w.containers[id]
	if old == nil || old.state.Name != info.state.Name || info.state.Status == plan.Removing {
		d.cachedGraph = nil // the function may have another primary container
	}
	d.workloadByContainer[id], w.containers[id] = w, info
	d.updateReadiness(w, info)
	info.state.WasReady = w.readiness[id].WasReady
	info.state.FormerName = d.renames[id].formerName
	w.planner.IdleTimeout = info.idleTimeout()
	previousReplicas := w.planner.DesiredReplicas()
	w.planner.Observe(time.Now(), info.state, d.restoredStopCauses[id], fullSync)
	if !d.hasSynced {
		return
	}
	if !info.state.IsClone {
		w.planner.AdjustAfterUserStart(time.Now(), previousReplicas, w.replicasAtStart(),
			old == nil || old.state.StartedAt.IsZero())
	}
	if isNewWorkload {
		d.names.Add(w.service(), d.opts.Namespace)
		d.applyNames()
	}
}

func (info *containerInfo) workloadKey() workloadKey {
	return workloadKey{info.project, info.functionName}
}

// isManagedFunction reports whether a container is a function of this installation. Hooks and the containers of
// `compose run` inherit their service's labels, but are not functions. Clones, the extra replicas that this
// process creates, are functions, although they are also marked as one-off.
func (d *Driver) isManagedFunction(info *containerInfo) bool {
	isOneOff := info.compose.Kind == compose.OneOff && !info.state.IsClone
	return function.IsFunction(info.labels) && info.namespace == d.opts.Namespace && !isOneOff &&
		info.compose.Kind != compose.Hook && info.labels[label.DotnetTemplate] == ""
}

// syncAll lists all function containers and refreshes those that may have changed.
func (d *Driver) syncAll(ctx context.Context, isFirstSyncOfConnection bool) error {
	list, err := d.engine.ListByLabels(ctx, label.Function)
	if err != nil {
		return err
	}
	ids, err := d.servicesToInspect(ctx, isFirstSyncOfConnection)
	if err != nil {
		return err
	}
	d.mu.Lock()
	ids = append(ids, d.containersToInspect(list, isFirstSyncOfConnection)...)
	if d.hasSynced { // these inspections may hang, and must not delay the events of other containers
		ids = slices.DeleteFunc(ids, func(id string) bool { return d.inspectProblems[id] != "" })
		for id := range d.inspectProblems {
			d.scheduleRefresh(ctx, id)
		}
	}
	d.mu.Unlock()
	slices.Sort(ids)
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
	d.syncExecs(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !isFirstSyncOfConnection {
		d.assignAddresses() // an owner's time to return may have ended
		for _, w := range d.workloads {
			d.publishWorkload(w) // a sleeping function's published state also depends on other functions
		}
		return nil
	}
	if !d.hasSynced {
		d.deployments.UpdateDependsOn()
		d.cachedGraph = nil
		for _, w := range d.workloads {
			if d.isNewlyStarted(w) { // `compose up` started it before or together with this process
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
	d.restoredStopCauses = map[string]plan.StopCause{}
	for _, w := range d.workloads {
		w.planner.RecordReconnect()
	}
	for _, w := range d.workloads {
		d.reconcile(w)
	}
	d.opts.Log.Info("containers synced",
		"functions", len(d.workloadByName), "containers", len(d.workloadByContainer))
	return nil
}

// containersToInspect returns the containers that a full sync must inspect: the listed ones, and known ones
// that are no longer listed. Inspecting sleeping containers would be most of an idle agent's work, so they
// are skipped if the listing matches what is known. After a reconnect, events may have been lost, and nothing
// is skipped. The caller holds d.mu.
func (d *Driver) containersToInspect(list []container.Summary, isFirstSyncOfConnection bool) (ids []string) {
	listed := make(map[string]bool, len(list))
	for i := range list {
		id := list[i].ID
		listed[id] = true
		w := d.workloadByContainer[id]
		if w == nil && !isFirstSyncOfConnection && !label.InNamespace(list[i].Labels, d.opts.Namespace) {
			continue // it belongs to another installation, and labels never change
		}
		// Neither an event nor the listing shows the failed start that ends a user's stop.
		if isFirstSyncOfConnection || w == nil || !w.planner.IsAsleep(id) || w.isKeptStopped() ||
			!w.containers[id].matchesListing(&list[i]) {
			ids = append(ids, id)
		}
	}
	for id := range d.workloadByContainer {
		if !listed[id] {
			ids = append(ids, id)
		}
	}
	return ids
}

// matchesListing reports whether the container has no problems, and listed shows its known state, name and
// networks.
func (info *containerInfo) matchesListing(listed *container.Summary) bool {
	inspected := info.inspected
	hasProblems := len(info.problems) > 0 || info.missingProjectDir != ""
	if hasProblems || listed.NetworkSettings == nil || inspected.NetworkSettings == nil {
		return false
	}
	sameNetworks := maps.EqualFunc(listed.NetworkSettings.Networks, inspected.NetworkSettings.Networks,
		func(_, _ *network.EndpointSettings) bool { return true })
	return sameNetworks && listed.State == inspected.State.Status && slices.Contains(listed.Names, inspected.Name)
}

// isNewlyStarted reports whether one of w's user-created containers is running with a start time that is not
// in the state file. Such a container was started by the user, and is not left over from a previous run of
// this process. The caller holds d.mu.
func (d *Driver) isNewlyStarted(w *workload) bool {
	for id, info := range w.containers {
		if !info.state.IsClone && info.state.Status == plan.Running && !info.state.StartedAt.Equal(d.savedStartTimes[id]) {
			return true
		}
	}
	return false
}
