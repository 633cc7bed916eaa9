package dockeragent

import (
	"errors"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/wire"
)

var _ agentapi.Names = (*Driver)(nil)

func (k workloadKey) service() names.Service {
	return names.Service{Project: k.project, ShortName: k.name}
}

// nameInitialWorkloads names the workloads of the first sync, and notes which services vanished while the agent was
// not running. The caller holds d.mu.
func (d *Driver) nameInitialWorkloads() {
	for service := range d.names {
		if !service.IsJob() && d.workloads[workloadKey{service.Project, service.ShortName}] == nil {
			d.recordGone(service)
		}
	}
	for _, w := range d.workloadsByPrecedence() {
		d.names.Add(w.service(), d.opts.Namespace)
	}
	d.applyNames()
}

// applyNames saves d.names, and then publishes the workloads whose names have changed. The caller holds d.mu.
func (d *Driver) applyNames() {
	d.saveNames()
	hasChanged := false
	for _, w := range d.workloads {
		entry := d.names[w.service()]
		if w.role == entry.Role {
			continue
		}
		if w.functionName != entry.FunctionName() {
			d.unpublish(w)
		}
		w.role = entry.Role
		w.functionName = entry.FunctionName()
		d.workloadByName[w.functionName] = w
		hasChanged = true
		if w.role == names.Duplicate {
			d.opts.Log.Info("short name belongs to another project", "fn", w.functionName, "name", w.name)
		}
	}
	if hasChanged {
		d.republishAll()
	}
}

// unpublish removes w's function. The caller holds d.mu.
func (d *Driver) unpublish(w *workload) {
	d.publishedState.Delete(w.functionName)
	delete(d.workloadByName, w.functionName)
}

// SettleClaim implements agentapi.Names.
func (d *Driver) SettleClaim(claim wire.LocalClaim) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.names.Settle(claim.Function, claim.Granted)
	d.applyNames()
	d.runs.RequestSync() // the name may be a job's
}

// ReleaseName implements agentapi.Names.
func (d *Driver) ReleaseName(request wire.LocalRelease) (project string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	project, err = d.names.Release(request.Name, request.Project)
	if errors.Is(err, names.ErrNotOwned) {
		return "", agentapi.ErrUnknownFunction
	}
	d.applyNames()
	d.runs.RequestSync() // the name may be a job's
	return project, err
}
