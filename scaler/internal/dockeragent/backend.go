package dockeragent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var _ agentapi.Names = (*Driver)(nil)

// errKeptStopped refuses a scaler that has not learned of the stop yet.
var errKeptStopped = fmt.Errorf("%w: it was stopped manually; start it with docker start", agentapi.ErrInvalid)

// Watch implements agentapi.Backend.
func (d *Driver) Watch() *agentapi.Watcher { return d.publishedState.Watch() }

// Unwatch implements agentapi.Backend.
func (d *Driver) Unwatch(w *agentapi.Watcher) { d.publishedState.Unwatch(w) }

// Revision implements agentapi.Backend.
func (d *Driver) Revision() uint64 { return d.publishedState.Revision() }

// Status implements agentapi.Backend.
func (d *Driver) Status() ([]wire.LocalComponent, []wire.LocalWorkload) {
	return d.publishedState.Components(), d.publishedState.Workloads()
}

// Scale implements agentapi.Backend.
func (d *Driver) Scale(s wire.LocalScale) (wire.LocalScaled, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := d.findScalable(s.Function)
	before := d.publishedState.ScaleResponse(s.Function)
	if err != nil {
		return before, fmt.Errorf("scaling %q: %w", s.Function, err)
	}
	if reason := d.dependencies.noScaleDownReason(w); reason != "" && s.Replicas < before.DesiredReplicas {
		return before, fmt.Errorf("scaling %q: %w: %s", s.Function, agentapi.ErrInvalid, reason)
	}
	if s.Replicas > 0 && w.isKeptStopped() {
		return before, fmt.Errorf("scaling %q: %w", s.Function, errKeptStopped)
	}
	shouldApply, err := d.publishedState.AdmitScale(s)
	if shouldApply || (err == nil && (s.End || len(s.Victims) > 0)) { // an old clone stops without a change of the count
		d.opts.Log.Info("scaling function",
			"fn", s.Function, "from", before.DesiredReplicas, "to", s.Replicas, "epoch", s.Epoch)
		w.planner.Scale(time.Now(), s.Replicas, s.Victims)
		if s.End { // stop the removed replicas even if the function normally pauses them, or has already
			w.planner.ForceStop()
		}
		d.reconcile(w)
	}
	return d.publishedState.ScaleResponse(s.Function), err
}

// Wake implements agentapi.Backend.
func (d *Driver) Wake(s wire.LocalWake) (wire.LocalScaled, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, err := d.findScalable(s.Function)
	before := d.publishedState.ScaleResponse(s.Function)
	if err != nil {
		return before, fmt.Errorf("waking %q: %w", s.Function, err)
	}
	if isAsleep, err := d.publishedState.AdmitWake(s); !isAsleep {
		return before, err
	}
	if w.isKeptStopped() {
		return before, fmt.Errorf("waking %q: %w", s.Function, errKeptStopped)
	}
	replicas := w.replicasAtStart()
	d.opts.Log.Info("waking function", "fn", s.Function, "to", replicas)
	w.planner.Scale(time.Now(), replicas, nil)
	d.reconcile(w)
	after := d.publishedState.ScaleResponse(s.Function)
	if after.DesiredReplicas > 0 {
		return after, nil
	}
	reason := "Compose is replacing its container"
	if w.planner.HasFinished() && w.planner.IsOneShot {
		reason = "it is a one-shot service that has completed; run it again with docker compose"
	} else if w.planner.HasFinished() && !w.planner.HasPort {
		reason = "it has no port and exited with code 0; if it should keep running, " +
			"add to its service: restart: unless-stopped"
	}
	return after, fmt.Errorf("waking %s: %w: %s", s.Function, agentapi.ErrInvalid, reason)
}

// findScalable returns the named workload, and an error if it cannot be scaled now. The caller holds d.mu.
func (d *Driver) findScalable(name string) (*workload, error) {
	w := d.inventory.workloadByName[name]
	switch {
	case d.publisher.absences[name] != nil:
		return nil, fmt.Errorf("%w: %s", agentapi.ErrInvalid, absenceReason)
	case w == nil || w.planner.IsOrphaned():
		return nil, agentapi.ErrUnknownFunction
	case d.shuttingDown:
		return w, agentapi.ErrStopping
	case d.engineUnreachable:
		return w, engine.ErrUnreachable
	}
	if problems := w.problems(); len(problems) > 0 {
		return w, fmt.Errorf("%w: %s", agentapi.ErrInvalid, problems[0])
	}
	return w, nil
}

// endUserStop lets wakes start a function again that its user stopped before an operator woke it.
func (d *Driver) endUserStop(request wire.LocalOperatorWake) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.inventory.workloadByName[request.Function]
	if w == nil {
		return agentapi.ErrUnknownFunction
	}
	w.planner.EndUserStops(time.UnixMilli(request.UnixMs))
	d.publishWorkload(w)
	return nil
}

// CopyReplicaLog implements agentapi.Backend. It copies the log of the named replica to w, or that of the most
// recently started one if replica is empty. A stopped container keeps its log, so following continues across
// sleep and wake.
func (d *Driver) CopyReplicaLog(
	ctx context.Context, w io.Writer, function, replica string, options logquery.Options,
) error {
	d.mu.Lock()
	var source *containerInfo
	if active := d.inventory.workloadByName[function]; active != nil {
		for _, info := range active.containers {
			if info.state.Name == replica ||
				(replica == "" && (source == nil || info.state.StartedAt.After(source.state.StartedAt))) {
				source = info
			}
		}
	}
	d.mu.Unlock()
	if source == nil {
		return fmt.Errorf("%w: %s has no container %q", agentapi.ErrUnknownFunction, function, replica)
	}
	return d.engine.StreamLogs(ctx, w, source.state.ID, options, func(*container.InspectResponse) bool { return true })
}

// SettleClaim implements agentapi.Names.
func (d *Driver) SettleClaim(claim wire.LocalClaim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.naming.settle(claim)
	d.applyNames()
	d.runs.RequestSync() // the name may be a job's
}

// ReleaseName implements agentapi.Names.
func (d *Driver) ReleaseName(request wire.LocalRelease) (project string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	project, err = d.naming.release(request)
	if errors.Is(err, names.ErrNotOwned) {
		return "", agentapi.ErrUnknownFunction
	}
	d.applyNames()
	d.runs.RequestSync() // the name may be a job's
	return project, err
}

// Vanished implements agentapi.Names.
func (d *Driver) Vanished() []wire.LocalVanished {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.naming.vanished(maps.Values(d.inventory.workloads), d.prunes.markerErr)
}
