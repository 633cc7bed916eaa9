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

// Output implements localapi.Backend. A container that is stopped keeps its output, so who follows it sees a function sleep and wake.
func (d *Driver) Output(ctx context.Context, w io.Writer, function, replica string, lines int, follow bool) error {
	d.mu.Lock()
	var chosen *facts
	if of := d.names[function]; of != nil {
		for _, f := range of.facts {
			if f.plan.Name == replica || replica == "" && (chosen == nil || f.plan.Started.After(chosen.plan.Started)) {
				chosen = f
			}
		}
	}
	d.mu.Unlock()
	if chosen == nil {
		return fmt.Errorf("%w: %s has no container %q", localapi.ErrUnknown, function, replica)
	}
	return d.engine.lives(ctx, w, chosen.plan.ID, lines, func(*container.InspectResponse) bool { return follow })
}

// publish writes a workload's state into the ledger, and logs new troubles. The lock is held.
func (d *Driver) publish(w *workload) {
	if d.names[w.name] != w {
		return
	}
	if w.plan.Orphaned() {
		d.ledger.Delete(w.name)
		return
	}
	before, now := d.ledger.Workload(w.name), w.state()
	d.dependencies(w, now.Annotations)
	now.Warnings = append(now.Warnings, d.rivals(w)...)
	now.Warnings = append(now.Warnings, d.dependentWarnings(w)...)
	if !d.ledger.Publish(now) {
		return
	}
	for _, r := range now.Replicas {
		logged := slices.ContainsFunc(before.Replicas, func(old wire.LocalReplica) bool {
			return old.Name == r.Name && old.Detail == r.Detail
		})
		if r.State == wire.LocalBackoff && r.Detail != "" && !logged {
			d.o.Log.Warn("a replica does not run", "fn", w.name, "replica", r.Name, "detail", r.Detail)
		}
	}
	if reported := strings.Join(slices.Concat(now.Problems, now.Warnings), "\n"); reported != w.reported {
		w.reported = reported
		for _, problem := range now.Problems {
			d.o.Log.Error("a function is broken and left alone", "fn", w.name, "problem", problem)
		}
		for _, warning := range now.Warnings {
			d.o.Log.Warn("about a function", "fn", w.name, "warning", warning)
		}
	}
}

// rivals says which other functions have the same name. The lock is held.
func (d *Driver) rivals(w *workload) []string {
	var all []string
	for _, other := range d.workloads {
		if first := other.original(); other != w && other.name == w.name && first != nil {
			all = append(all, fmt.Sprintf("container %s of project %q has this name, too, and is left alone; give it one of its own, in its labels: %s: %q",
				first.plan.Name, other.project, labelApp, other.name+"-2"))
		}
	}
	slices.Sort(all)
	return all
}

// state is the workload as scalers are told.
func (w *workload) state() wire.LocalWorkload {
	state := wire.LocalWorkload{
		Name: w.name, Annotations: w.annotations(), Wanted: w.plan.Wanted(), Replicas: []wire.LocalReplica{},
		StoppedByUser: w.plan.StoppedByUser(), Finished: w.plan.Finished(), Problems: w.problems(),
	}
	if first := w.original(); first != nil {
		state.Namespace = first.namespace
		state.Warnings = slices.Clone(first.warnings)
	}
	for _, r := range w.plan.Replicas() {
		state.Replicas = append(state.Replicas, w.replica(r))
	}
	return state
}

func (w *workload) replica(r plan.Replica) wire.LocalReplica {
	published := wire.LocalReplica{
		Name:     r.Name,
		Instance: r.Name,
		State:    wire.LocalBackoff,
		Detail:   r.Detail,
		Unplaced: r.Phase == plan.Short,
	}
	f := w.facts[r.ID]
	if f == nil {
		return published
	}
	published.Instance = f.instance()
	if r.Life > 0 {
		published.Instance += "-" + strconv.Itoa(r.Life)
	}
	published.Host, published.Port, published.Health = f.address, f.port, f.ask
	switch r.Phase {
	case plan.Up:
		known := w.ready[r.ID]
		published.WasReady = known.was
		switch {
		case known.ready:
			published.State = wire.LocalReady
		case known.was:
			published.State, published.Detail = wire.LocalNotReady, f.unhealthy()
		default:
			published.State, published.Detail = wire.LocalStarting, known.detail
			if known.detail == "" && f.health != noCheck && f.ask == nil {
				published.Detail = f.unhealthy()
			}
		}
	case plan.Leaving:
		published.State = wire.LocalStopping
	case plan.Waiting, plan.Short:
		published.Host, published.Port = "", 0
	}
	return published
}

// unhealthy says what a container's health check lacks.
func (f *facts) unhealthy() string {
	switch {
	case f.healthSaid != "":
		return "its health check fails: " + f.healthSaid
	case f.health == checking && f.early && len(f.command.argv) > 0:
		return "its health check has not passed yet"
	case f.health == checking:
		return fmt.Sprintf("its health check has not passed yet; the engine runs it every %v (healthcheck: interval)", f.healthEvery)
	}
	return "its health check fails"
}
