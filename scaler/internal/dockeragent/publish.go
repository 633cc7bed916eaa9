package dockeragent

import (
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
)

// publishWorkload publishes w, after it has got the host names and ports that it claims. The caller holds d.mu.
func (d *Driver) publishWorkload(w *workload) {
	if !d.inventory.isNamed(w) { // not named yet, or removed
		return
	}
	if !w.currentClaim().equal(w.claim) {
		d.assignAddresses()
	}
	d.publisher.publish(w)
}

// republishAll publishes all functions and jobs again after a service was added, renamed or removed, because they may
// depend on it, or it on them. The caller holds d.mu.
func (d *Driver) republishAll() {
	d.dependencies.invalidateGraph()
	for _, w := range d.inventory.workloads {
		d.publishWorkload(w)
	}
	d.runs.RequestSync()
}

// nameInitialWorkloads names the workloads of the first sync, and notes which services vanished while the agent was
// not running. The caller holds d.mu.
func (d *Driver) nameInitialWorkloads() {
	d.naming.addInitial(d.inventory.workloadsByPrecedence(d.own.identity().project))
	d.applyNames()
}

// applyNames saves the names, and then publishes the workloads whose names have changed. The caller holds d.mu.
func (d *Driver) applyNames() {
	d.naming.save()
	hasChanged := false
	for _, w := range d.inventory.workloads {
		entry := d.naming.entryOf(w)
		if w.role == entry.Role {
			continue
		}
		if w.functionName != entry.FunctionName() {
			d.publisher.unpublish(w)
		}
		d.inventory.setName(w, entry)
		hasChanged = true
		if w.role == names.Duplicate {
			d.opts.Log.Info("short name belongs to another project", "fn", w.functionName, "name", w.name)
		}
	}
	if hasChanged {
		d.republishAll()
	}
}

// assignAddresses decides who has each host name and edge port, saves that, and publishes the claimants that have
// changed. The caller holds d.mu.
func (d *Driver) assignAddresses() {
	result := d.addressBook.assign(time.Now())
	d.scheduleRefresh(d.rootCtx, result.toInspect...)
	d.publisher.publishAssignment(result)
}
