package dockeragent

import "github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"

func (info *containerInfo) readinessTarget() *readiness.Target {
	return &readiness.Target{
		Checks:        info.checks,
		ID:            info.state.ID,
		Name:          info.state.Name,
		InstanceID:    info.instanceID(),
		Status:        info.state.Status,
		StartedAt:     info.state.StartedAt,
		Address:       info.address,
		Port:          info.port,
		ExposedPorts:  info.exposedPorts,
		IsPortGuessed: info.isPortGuessed,
	}
}

// updateReadiness passes an inspection to the readiness of the container's current start. The caller holds d.mu.
func (d *Driver) updateReadiness(w *workload, info *containerInfo) {
	target := info.readinessTarget()
	r := w.readiness[target.ID]
	if r == nil || r.InstanceID != target.InstanceID {
		if r != nil {
			r.Close()
		}
		r = d.readiness.NewState(target, readinessListener{d, w, target}, !d.hasSynced)
		w.readiness[target.ID] = r
	}
	r.Update(d.rootCtx, target)
}

// readinessListener implements readiness.Listener.
type readinessListener struct {
	driver   *Driver
	workload *workload
	target   *readiness.Target
}

func (l readinessListener) OnReady() {
	if info := l.workload.containers[l.target.ID]; info != nil {
		info.state.WasReady = true
	}
	l.driver.reconcile(l.workload)
}

func (l readinessListener) OnFirstFailure(detail string) {
	l.driver.opts.Log.Warn("function is not ready yet",
		"fn", l.workload.functionName, "container", l.target.Name, "reason", detail)
}

func (l readinessListener) OnPortsScanned(open []int) {
	l.workload.otherOpenPorts = open
	l.OnChange()
}

func (l readinessListener) OnChange() { l.driver.publishWorkload(l.workload) }
