package dockeragent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/runs"
)

// OwnProjectAndNetworks implements runs.Agent.
func (d *Driver) OwnProjectAndNetworks() (project string, networks []string) {
	own := d.own.identity()
	return own.project, own.networks
}

// JobDependencies implements runs.Agent.
func (d *Driver) JobDependencies(ctx context.Context, labels map[string]string, dependsOn []string) []string {
	select {
	case <-d.initialSyncDone: // no function is known before the first sync
	case <-ctx.Done():
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.serviceGraph().dependenciesOfTask(labels, dependsOn)
	key := compose.Key{Project: labels[compose.LabelProject], Service: labels[compose.LabelService]}
	entries := labels[compose.LabelDependsOn]
	// `docker compose down` leaves the job's template, whose queued runs must still wait for its dependencies.
	if last := d.jobDependencies[key]; last != nil && last.label == entries && d.lacksAny(last.functions) {
		if d.hasFunctions(key.Project) {
			last.partialSince = cmp.Or(last.partialSince, time.Now())
		} else {
			last.partialSince = time.Time{}
		}
		if last.partialSince.IsZero() || time.Since(last.partialSince) < partialProjectTimeout {
			return slices.Concat(all[:len(dependsOn)], last.functions)
		}
	}
	d.jobDependencies[key] = &derivedDependencies{label: entries, functions: all[len(dependsOn):]}
	return all
}

// partialProjectTimeout is how long `docker compose down` or `up` may take from one function of a project to the last.
// Neither leaves a sign that it is at work.
const partialProjectTimeout = 2 * time.Minute

// derivedDependencies are the functions to which the depends_on label of a job's template has led.
type derivedDependencies struct {
	label        string
	functions    []string
	partialSince time.Time // since when one of them has been missing although the project has others
}

// lacksAny reports whether one of the functions has no container. The caller holds d.mu.
func (d *Driver) lacksAny(functions []string) bool {
	return slices.ContainsFunc(functions, func(name string) bool { return d.serviceGraph().services[name].Spec == nil })
}

// hasFunctions reports whether a project has the container of a function. The caller holds d.mu.
func (d *Driver) hasFunctions(project string) bool {
	for key := range d.serviceGraph().functionByService {
		if key.project == project {
			return true
		}
	}
	return false
}

// NameJobs implements runs.Agent.
func (d *Driver) NameJobs(ctx context.Context, found []*runs.Template) (named []*runs.Template, err error) {
	if len(found) > 0 {
		select {
		case <-d.initialSyncDone: // the agent's own project is known
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	named = d.naming.nameJobs(found, d.own.identity().project)
	d.updateLenientJobs(named)
	return named, nil
}
