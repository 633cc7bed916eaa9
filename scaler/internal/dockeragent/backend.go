package dockeragent

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Watch implements localapi.Backend.
func (d *Driver) Watch() *localapi.Watcher { return d.ledger.Watch() }

// Unwatch implements localapi.Backend.
func (d *Driver) Unwatch(w *localapi.Watcher) { d.ledger.Unwatch(w) }

// Revision implements localapi.Backend.
func (d *Driver) Revision() uint64 { return d.ledger.Revision() }

// Status implements localapi.Backend.
func (d *Driver) Status() ([]wire.LocalComponent, []wire.LocalWorkload) {
	return d.ledger.Components(), d.ledger.Workloads()
}

// Output implements localapi.Backend. A stopped container keeps its log, so following continues across sleep
// and wake.
func (d *Driver) Output(ctx context.Context, w io.Writer, function, replica string, lines int, follow bool) error {
	d.mu.Lock()
	var chosen *containerInfo
	if active := d.byName[function]; active != nil {
		for _, info := range active.containers {
			if info.plan.Name == replica || replica == "" && (chosen == nil || info.plan.Started.After(chosen.plan.Started)) {
				chosen = info
			}
		}
	}
	d.mu.Unlock()
	if chosen == nil {
		return fmt.Errorf("%w: %s has no container %q", localapi.ErrUnknown, function, replica)
	}
	return d.engine.streamLogs(ctx, w, chosen.plan.ID, lines, func(*container.InspectResponse) bool { return follow })
}

// publishWorkload writes a workload's state to the ledger, and logs new problems and warnings. The caller
// holds d.mu.
func (d *Driver) publishWorkload(w *workload) {
	if d.byName[w.name] != w {
		return
	}
	if w.plan.Orphaned() {
		d.ledger.Delete(w.name)
		return
	}
	before, current := d.ledger.Workload(w.name), w.toWire()
	d.addComposeDependencies(w, current.Annotations)
	current.Warnings = append(current.Warnings, d.nameConflictWarnings(w)...)
	current.Warnings = append(current.Warnings, d.dependentWarnings(w)...)
	if !d.ledger.Publish(current) {
		return
	}
	for _, r := range current.Replicas {
		logged := slices.ContainsFunc(before.Replicas, func(old wire.LocalReplica) bool {
			return old.Name == r.Name && old.Detail == r.Detail
		})
		if r.State == wire.LocalBackoff && r.Detail != "" && !logged {
			d.opts.Log.Warn("replica is not running", "fn", w.name, "replica", r.Name, "detail", r.Detail)
		}
	}
	if reported := strings.Join(slices.Concat(current.Problems, current.Warnings), "\n"); reported != w.reported {
		w.reported = reported
		for _, problem := range current.Problems {
			d.opts.Log.Error("function is misconfigured and will not be scaled", "fn", w.name, "problem", problem)
		}
		for _, warning := range current.Warnings {
			d.opts.Log.Warn("function configuration warning", "fn", w.name, "warning", warning)
		}
	}
}

// nameConflictWarnings returns a warning for each other workload with w's name. The caller holds d.mu.
func (d *Driver) nameConflictWarnings(w *workload) []string {
	var all []string
	for _, other := range d.workloads {
		if primary := other.primaryContainer(); other != w && other.name == w.name && primary != nil {
			all = append(all, fmt.Sprintf(
				"container %s of project %q has this name, too, and is left alone; give it one of its own, in its labels: %s: %q",
				primary.plan.Name, other.project, labelApp, other.name+"-2"))
		}
	}
	slices.Sort(all)
	return all
}

// toWire returns the workload as it is published to scalers.
func (w *workload) toWire() wire.LocalWorkload {
	state := wire.LocalWorkload{
		Name: w.name, Annotations: w.annotations(), Wanted: w.plan.Wanted(), Replicas: []wire.LocalReplica{},
		StoppedByUser: w.plan.StoppedByUser(), Finished: w.plan.Finished(), Problems: w.problems(),
	}
	if primary := w.primaryContainer(); primary != nil {
		state.Namespace = primary.namespace
		state.Warnings = slices.Clone(primary.warnings)
	}
	for _, r := range w.plan.Replicas() {
		state.Replicas = append(state.Replicas, w.replicaToWire(r))
	}
	return state
}

func (w *workload) replicaToWire(r plan.Replica) wire.LocalReplica {
	published := wire.LocalReplica{
		Name:     r.Name,
		Instance: r.Name,
		State:    wire.LocalBackoff,
		Detail:   r.Detail,
		Unplaced: r.Phase == plan.Unavailable,
	}
	info := w.containers[r.ID]
	if info == nil {
		return published
	}
	published.Instance = info.instanceID()
	if r.PauseCount > 0 {
		published.Instance += "-" + strconv.Itoa(r.PauseCount)
	}
	published.Host, published.Port, published.Health = info.address, info.port, info.probe
	switch r.Phase {
	case plan.Up:
		known := w.readiness[r.ID]
		published.WasReady = known.wasReady
		switch {
		case known.ready:
			published.State = wire.LocalReady
		case known.wasReady:
			published.State, published.Detail = wire.LocalNotReady, info.healthDetail()
		default:
			published.State, published.Detail = wire.LocalStarting, known.detail
			if known.detail == "" && info.health != noHealthCheck && info.probe == nil {
				published.Detail = info.healthDetail()
			}
		}
	case plan.Leaving:
		published.State = wire.LocalStopping
	case plan.Waiting, plan.Unavailable:
		published.Host, published.Port = "", 0
	}
	return published
}

// healthDetail describes to the user why the container's health check is not passing.
func (info *containerInfo) healthDetail() string {
	switch {
	case info.healthOutput != "":
		return "its health check fails: " + info.healthOutput
	case info.health == healthStarting && info.probeEarly && len(info.healthCommand.argv) > 0:
		return "its health check has not passed yet"
	case info.health == healthStarting:
		return fmt.Sprintf("its health check has not passed yet; the engine runs it every %v (healthcheck: interval)",
			info.healthInterval)
	}
	return "its health check fails"
}
