package dockeragent

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// pruneSettleTime lets `docker system prune` go on to the networks and volumes, and a `docker compose down` show
// itself, before the pruned containers are created again.
const pruneSettleTime = 3 * time.Second

// prunes is what the agent keeps in order to undo a prune. Driver.mu guards it.
type prunes struct {
	log         pruneLog
	restorables map[string]*restorable // by container ID; they outlast the inventory's, until the event of their removal
	changed     notify.Signal          // wakes keepMarker
	activeAt    time.Time              // when a prune last removed a container

	newestAt       time.Time       // when the newest original of a function was created
	markerCoversAt time.Time       // newestAt when the marker was last asked for; zero if it is gone
	markerErr      error           // why there is no marker
	retiredMarkers map[string]bool // the IDs of those that the agent itself removes
}

func newPrunes() *prunes {
	return &prunes{
		restorables:    map[string]*restorable{},
		changed:        notify.NewSignal(),
		retiredMarkers: map[string]bool{},
	}
}

// observe notes which of w's containers sleep. One that its user has stopped, or that has done its work, is unused
// indeed.
func (ps *prunes) observe(w *workload) {
	hasEnded := w.planner.HasFinished() && !w.planner.StartsWhenCalled()
	isInUse := !hasEnded && !w.planner.StoppedByUser() && !w.lacksProjectDir()
	for _, info := range w.containers {
		if info.state.IsClone {
			continue
		}
		if info.createdAt.After(ps.newestAt) {
			ps.newestAt = info.createdAt
			ps.changed.Send()
		}
		ps.remember(info, isInUse)
	}
}

// remember keeps a container for a restore if it is stopped and in use, and otherwise forgets it.
func (ps *prunes) remember(info *containerInfo, isInUse bool) {
	switch known := ps.restorables[info.state.ID]; {
	case info.state.Status == plan.Removing:
	case !isInUse || !info.isStopped() || info.isOnlyListed || info.state.IsBeingRecreated:
		delete(ps.restorables, info.state.ID)
	case known == nil:
		ps.restorables[info.state.ID] = &restorable{containerInfo: info}
		ps.changed.Send()
	default:
		known.containerInfo = info
	}
}

// forgetRemoved drops the containers that have gone without an event, and lets keepMarker try again after a failure.
func (ps *prunes) forgetRemoved(inv *inventory) {
	maps.DeleteFunc(ps.restorables, func(id string, _ *restorable) bool {
		return inv.workloadByContainer[id] == nil && inv.services[id] == nil
	})
	if ps.markerErr != nil && !errdefs.IsPermissionDenied(ps.markerErr) {
		ps.renewMarker()
	}
}

// mayRestore reports whether services that have no container may be about to get theirs back.
func (ps *prunes) mayRestore() bool { return time.Since(ps.activeAt) < maxPruneStep }

func (ps *prunes) renewMarker() {
	ps.markerCoversAt = time.Time{}
	ps.changed.Send()
}

// recordPruneEvent passes an event to the log of prunes, and schedules the restore if it ends one. The caller holds
// d.mu.
func (d *Driver) recordPruneEvent(e *events.Message) {
	ps, id, at, labels := d.prunes, e.Actor.ID, time.Unix(0, e.TimeNano), e.Actor.Attributes
	if e.Type == events.NetworkEventType {
		if e.Action == events.ActionPrune {
			ps.log.recordNetworkPrune()
		}
		return
	}
	project := ""
	if isServiceContainer(labels) {
		project = labels[compose.LabelProject]
	}
	switch e.Action {
	case events.ActionKill:
		if project != "" && toComposeEvent(e, d.inventory.services[id]).IsStopSignal && !d.deployments.IsStoppedByAgent(id) {
			ps.log.recordForeignStop(at, id, project)
		}
	case events.ActionDie:
		ps.log.recordExit(at, id)
	case events.ActionStart:
		ps.log.recordStart(id)
	case events.ActionDestroy:
		if labels[label.PruneMarker] == d.opts.Namespace && !ps.retiredMarkers[id] {
			// After a `docker rm` of the marker, the next prune must find a new one.
			ps.log.recordMarkerRemoval(at)
			ps.renewMarker()
		} else {
			ps.log.recordRemoval(at, removal{id: id, project: project, restorable: ps.restorables[id]})
		}
		if ps.log.running != nil {
			ps.activeAt = time.Now()
		}
		delete(ps.retiredMarkers, id)
		delete(ps.restorables, id)
	case events.ActionPrune:
		if p := ps.log.recordPrune(at); p != nil {
			ctx := d.rootCtx
			d.wg.Go(func() { d.restorePruned(ctx, p) })
		}
	}
}

// keepMarker keeps a marker that is newer than all functions, and the networks of the restorable containers, until ctx
// is done.
func (d *Driver) keepMarker(ctx context.Context) {
	ps := d.prunes
	for {
		select {
		case <-ps.changed:
		case <-ctx.Done():
			return
		}
		if d.own.identity().containerID == "" || d.engine.IsPodman() { // no image for it, or no known order of a prune
			continue
		}
		d.mu.Lock()
		isOutdated := ps.markerCoversAt.Before(ps.newestAt)
		ps.markerCoversAt = ps.newestAt
		lacksNetworks := slices.DeleteFunc(slices.Collect(maps.Values(ps.restorables)), func(r *restorable) bool {
			return r.networks != nil
		})
		d.mu.Unlock()
		if isOutdated {
			d.recordMarkerResult(d.replaceMarker(ctx))
		}
		if len(lacksNetworks) > 0 {
			networks, _ := d.engine.Networks(ctx) // without them, a restore that needs one says so
			d.mu.Lock()
			for _, r := range lacksNetworks {
				r.networks = networks
			}
			d.mu.Unlock()
		}
	}
}

func (d *Driver) replaceMarker(ctx context.Context) error {
	own, err := d.engine.InspectSelf(ctx)
	if own == nil {
		return err
	}
	ids, err := listMarkers(ctx, d.engine, d.opts.Namespace)
	if err != nil {
		return err
	}
	d.mu.Lock()
	for _, id := range ids {
		d.prunes.retiredMarkers[id] = true
	}
	d.mu.Unlock()
	if _, err := removeContainers(ctx, d.engine, ids); err != nil {
		return err
	}
	return d.restorer.createMarker(ctx, own)
}

func (d *Driver) recordMarkerResult(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil && d.prunes.markerErr == nil && d.rootCtx.Err() == nil {
		d.opts.Log.Info("cannot create the marker container, so a prune deletes sleeping functions", "err", err)
	}
	d.prunes.markerErr = err
}

// restorePruned creates the functions again that p has removed, with the stopped services through which their
// depends_on leads.
func (d *Driver) restorePruned(ctx context.Context, p *prune) {
	if !notify.Sleep(ctx, pruneSettleTime) {
		return
	}
	d.mu.Lock()
	pruned, doubtful := d.prunes.log.settle(p)
	for _, old := range doubtful {
		d.recordRestore(old, errors.New("another command may have been removing it during the prune"))
	}
	isNeeded := map[compose.Key]bool{}
	for _, old := range pruned {
		if old.isManagedFunction(d.opts.Namespace) {
			for _, service := range append(d.deployments.Dependencies(old.compose.Key), old.compose.Service) {
				isNeeded[compose.Key{Project: old.project, Service: service}] = true
			}
		}
	}
	pruned = slices.DeleteFunc(pruned, func(old *restorable) bool { return !isNeeded[old.compose.Key] })
	slices.SortStableFunc(pruned, func(a, b *restorable) int { // a waiting call must find the dependencies too
		return len(d.deployments.Dependencies(a.compose.Key)) - len(d.deployments.Dependencies(b.compose.Key))
	})
	d.mu.Unlock()
	newIDs := map[string]string{}
	for _, old := range pruned {
		d.mu.Lock()
		snapshot := *old
		isReplaced := d.inventory.hasSuccessor(old.containerInfo)
		err := d.deployments.CheckNoInlineFiles(old.compose.Key, old.createdAt)
		d.mu.Unlock()
		if isReplaced {
			continue
		}
		if err == nil {
			err = d.restorer.restore(ctx, p, &snapshot, newIDs)
		}
		d.mu.Lock()
		d.recordRestore(old, err)
		d.mu.Unlock()
	}
}

// recordRestore logs whether a container was created again, and keeps the reason if not. The caller holds d.mu.
func (d *Driver) recordRestore(old *restorable, err error) {
	log := d.opts.Log.With("container", old.state.Name, "id", engine.ShortID(old.state.ID))
	if err == nil {
		log.Warn("container created again after a prune; its files outside of volumes are lost")
		return
	}
	log.Warn("pruned container is not created again", "reason", err, "remedy", old.recreateRemedy())
	if entry := d.naming.registry[old.workloadKey().service()]; entry != nil && !entry.Exists() {
		d.naming.whyNotRestored[entry.Service] = err.Error()
	}
}

// hasSuccessor reports whether someone has created a container in place of old, which is gone.
func (inv *inventory) hasSuccessor(old *containerInfo) bool {
	w := inv.workloads[old.workloadKey()]
	if w == nil {
		return false
	}
	for _, info := range w.containers {
		hasItsPlace := !info.state.IsClone && info.state.ReplicaNumber == old.state.ReplicaNumber
		if hasItsPlace && info.createdAt.After(old.createdAt) && !engine.WasRestored(info.inspected) {
			return true
		}
	}
	return false
}
