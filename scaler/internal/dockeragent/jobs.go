package dockeragent

import (
	"context"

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
	return d.dependencies.ofJob(labels, dependsOn)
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
	if d.dependencies.updateLenientJobs(named) {
		d.republishAll()
	}
	return named, nil
}
