package kube

import (
	"context"
	"errors"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// repeatWarningsInterval is shorter than the hour for which Kubernetes keeps an Event.
	repeatWarningsInterval = 30 * time.Minute
	// minMaintenanceInterval spaces maintenance passes, so that many sleep records share one write.
	minMaintenanceInterval = 500 * time.Millisecond
	// maintenanceRetryDelay is the time until a failed pass is repeated.
	maintenanceRetryDelay = 5 * time.Second
)

var _ orchestrator.Maintainer = (*Driver)(nil)

// Maintain implements orchestrator.Maintainer. It restores sleeping workloads that stop being functions, keeps the
// sleep records in their ConfigMap, and records warning Events.
func (d *Driver) Maintain(ctx context.Context, isHeld func(name, namespace string) bool) {
	d.setLeading(true)
	defer d.setLeading(false)
	repeat := time.NewTicker(repeatWarningsInterval)
	defer repeat.Stop()
	var stored sleepRecords // nil until loaded
	var logged string
	for ctx.Err() == nil {
		// Workloads are restored from memory even if the ConfigMap cannot be used.
		var err error
		if stored == nil {
			stored, err = d.loadSleepRecords(ctx)
		}
		postponed, restoreErr := d.restoreWorkloads(ctx, isHeld)
		if err == nil {
			stored, err = d.saveSleepRecords(ctx, stored)
		}
		err = errors.Join(restoreErr, err)

		var retry <-chan time.Time
		switch {
		case !postponed && err == nil:
			logged = ""
		case !postponed && (isForbidden(err) || apierrors.IsNotFound(err)):
			retry = time.After(d.permissionPollInterval)
		default:
			retry = time.After(maintenanceRetryDelay)
		}
		if err != nil && err.Error() != logged && ctx.Err() == nil {
			logged = err.Error()
			d.log.Warn("a sleeping workload that stops being a function may stay at 0 replicas", "err", err,
				"hint", "check that the scaler's Roles and the ConfigMap "+sleepingConfigMap+" are those of this release")
		}
		notify.Pause(ctx, minMaintenanceInterval)
		select {
		case <-ctx.Done():
		case <-d.sleepChanged:
		case <-retry:
		case <-repeat.C:
			d.repeatWarnings()
		}
	}
	if stored != nil {
		_, err := d.saveSleepRecords(context.WithoutCancel(ctx), stored)
		if err != nil {
			d.log.Warn("sleep records not saved for the next leader", "err", err)
		}
	}
}

// setLeading switches the warning Events on or off.
func (d *Driver) setLeading(leading bool) {
	d.mu.Lock()
	d.reported = nil
	if leading {
		d.reported = map[ref]reportedProblems{}
		if d.view != nil {
			clear(d.view.changes) // as a standby, it could not tell the leader's scale-downs from a user's
		}
	}
	d.mu.Unlock()
	if leading {
		d.repeatWarnings()
	}
}

// repeatWarnings records the Events of all current problems again, and lets outdated notes expire.
func (d *Driver) repeatWarnings() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.session == nil {
		return
	}
	clear(d.reported)
	for r := range d.view.objects {
		d.reportProblems(r)
	}
	for r := range d.view.changes {
		d.session.publishWorkloads([]ref{r})
	}
}
